// Package admin sends the requests that administer a cluster: those for buckets, users, nodes and backups.
// It retries a request only if that is safe, and returns kv.ErrUnknown if a change may have been made.
package admin
