// Package resp is a client for servers that speak the Redis protocol, version 2.
//
// It promises bounded memory, whatever lengths the server announces, and that no call waits longer
// than its timeout for the next byte. Commands can be sent together; their replies arrive in the
// same order.
//
// It is deliberately small: Redis libraries bring pools, cluster support and types that an import
// does not need, and their dependencies.
package resp
