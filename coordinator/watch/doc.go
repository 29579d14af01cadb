// Package watch reports the changes in a bucket.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A watch sends requests to the leaders of all shards (requests.go), each of which answers when there
// are events. The caller's position in a shard is the index of a log entry, which is the same on all
// replicas. So a watch can resume from another leader, and in another process. Indexes repeat after
// a rollback, so a position also has the shard time at its index, which the leader checks.
// Each event has its own position (token.go), even within an answer (seen.go) or among the existing pairs, so a
// caller that resumes always advances.
//
// A Watcher delivers the events of each key in order, or reports that some are gone; Reset then reports
// the existing pairs. While its caller is busy, it reads ahead (readahead.go). A replaced bucket is
// treated like lost events (replaced.go).
//
// A node serves other callers' watches in serve.go, and those of clients that don't
// know about split shards in lanes.go.
package watch
