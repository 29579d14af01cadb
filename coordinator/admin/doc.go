// Package admin sends the requests that administer a cluster: those for buckets, users, nodes and backups.
// It retries a request only if that is safe, and returns kv.ErrUnknown if a change may have been made.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
package admin
