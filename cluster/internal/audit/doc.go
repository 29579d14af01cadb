// Package audit writes a node's audit trail to its log, and remembers the latest lines for the console.
//
// It guarantees:
//   - A line has a bounded length, and names only the class of an error, whose text might quote data.
//   - Each user has separate rate limits, and suppressed lines are counted.
//   - A request to add or replace a node that keeps failing on one connection has one line a minute.
//   - A flood of one kind of line displaces only lines of that kind from memory.
//
// Nothing is stored but the log: a restart empties the memory. The node runs Trail.Run in its own goroutine.
// Trail.mu is the only lock; nothing is logged while it is held.
//
// The trail is not complete. Restores and the Go client's bulk deletions run in the client, which reports them, so a
// killed client reports no outcome. Backups have none, because nodes don't see the file. A resent request can have two
// lines.
package audit
