// Package datadir reads and writes what a node has on disk besides its store and its journal, for
// the running node and for tools that read the directory of a stopped one.
//
// It guarantees:
//   - Only one process at a time uses a directory.
//   - Opening a directory for writing closes its data to other users.
//   - A change of the identity is durable before Dir.Update returns.
//   - Damaged directories and those of newer versions are refused, with the reason.
//   - Reading a stopped node's directory changes nothing in it.
//
// The identity is replaced, never edited, so reading it takes no lock. Update holds Dir.mu while it
// calls its function and saves the result. The package has no goroutines.
//
// Dir is the directory of a running node, StoppedNode that of a stopped one, and NewDir one that recovery fills.
// StoppedStore is for tools that need only the state machines. Processes records which processes
// have used this directory and those of other nodes, so that package membership can detect copies.
// Applied records how far the node has come, so that a crash does not take it back.
//
// The notes that are stored with a replica's votes (its snapshot and its voting status) are encoded
// here, because recovery also reads and writes them. Packages snapshot and replica explain their
// meaning.
package datadir
