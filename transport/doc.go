// Package transport carries messages between the processes of a cluster, over TCP and UDP on the
// same port number, with TLS 1.3 and certificates on both sides.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It guarantees that the other side has proved an identity in our cluster before any of its data is
// read, and that no message reaches another cluster with the same certificates (cluster.go).
// A request that fails says whether the handler may have run (ErrLost) or certainly did not
// (ErrNotSent, CodeRefused, CodeDenied). No memory is allocated for received data before its size
// has been checked against a limit. A large message delays each small one by at most a frame. Bulk
// streams, of any length, do not delay messages at all, because they have their own connection and
// a rate limit. One-way messages of the same Queue arrive in order; when the connection ends, the
// remaining ones are lost.
//
// Package certs holds the certificates. Their files are checked every minute, and whenever a certificate is refused;
// new connections use changed files. A connection outlives its certificates, but not the CA that alone vouched for
// its other side (distrust.go).
//
// It does not retry requests that may have been sent, queue without limit, resume TLS sessions or
// accept 0-RTT data. One-way messages and gossip packets may be lost. It knows nothing about keys,
// shards or Raft, and does not interpret the contents of bulk streams.
//
// An unresponsive peer need not delay callers that can use another one: see Config.ConnectWait. A
// connection that no longer delivers is replaced, even behind a proxy (silence.go).
//
// Clients that all reconnect after a fault do not stall a node, or lock out other nodes. Each needs
// one handshake (requeststreams.go). Handshakes wait for permits (handshakepermits.go), and cannot use up the room for
// those of nodes (unauthenticated.go). A slow peer is rarely dialled a second time (attempt.go, fallback.go), and
// its liveness is checked without a handshake (silence.go).
//
// There are two carriers. On TCP, each stream has its own TLS connection, and the connections of
// one dialler form a session (tcpsession.go). QUIC has its own sessions and streams. TCP is
// preferred; QUIC is used where TCP is blocked (routes.go). Gossip datagrams use UDP. QUIC costs far more processor
// time, because the process handles each packet itself. It is faster only for single keys on long links that lose
// packets.
//
// Only the side that dialled a connection opens streams on it, and answers return on the stream of
// their request, so two nodes that call each other have two connections. Each end has its own type:
// dialledConn (dialled.go) sends requests (request.go), and acceptedConn (accepted.go) serves them (serve.go).
//
// A link dials a peer. There is one link to a peer for each purpose: requests and QueueData,
// QueueControl and gossip streams, and bulk streams. On each stream, a sendQueue holds the messages
// that wait to be written (framewriter.go cuts them into frames), and a frameReader assembles those
// that arrive. The gate counts the bytes of all requests in progress.
//
// A bulk stream belongs to the caller that dialled it or the handler that received it; its connection
// closes after some seconds without use. Lock order: link.mu before Transport.mu, sendQueue.mu before
// the gate's budget, bulkConn.writing before bulkConn.mu; no other two locks are held together.
package transport
