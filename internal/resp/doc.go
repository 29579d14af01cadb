// Package resp reads and writes RESP, the Redis protocol. A server reads commands with a Reader (reader.go) and encodes
// replies with a Writer (writer.go). A client sends commands and reads replies with a Conn (client.go).
//
// It promises:
//   - Memory grows with the bytes that arrive, whatever lengths the other side announces. The Readers of a server share
//     one limit (memory.go).
//   - A Reader accepts what Redis accepts, inline commands too, and refuses the rest in Redis's words. It does not copy
//     the arguments of an array.
//   - A Conn from Dial waits no longer than its timeout for the next byte. Commands can be sent together; their replies
//     arrive in the same order.
//
// A Writer speaks protocol versions 2 and 3, a Conn only version 2. Conn is deliberately small: Redis libraries bring
// pools, cluster support and dependencies that neither an import nor a fault test needs.
//
// The package starts no goroutines. Only a Memory is safe for concurrent use.
package resp
