// Package events keeps the recent changes of a shard in memory, for watchers.
//
// The Raft log has commands, but not their effects: a command may be a repeated write, a failed swap or
// an increment. So every replica records the changes that it applies in a Log, even while nobody
// watches: after an election, watchers resume on a replica that has never seen them.
//
// A Subscription receives every event of its keys after an index, in order, or is refused because some are
// gone. The writer never waits for a subscriber, and memory is bounded: the oldest events are dropped.
// The clock only decides how long idle subscribers can resume (shared.go).
//
// A continuous backup reads the events of all buckets with Since, and learns their times from marks (marks.go).
//
// One goroutine writes a Log; everything else is safe for concurrent use. Rows are opaque bytes.
package events
