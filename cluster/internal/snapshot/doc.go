// Package snapshot takes the Raft snapshots of one replica, and installs those that it receives.
//
// A snapshot is a note, not a copy: the shard's rows are flushed, and the index, term and
// configuration are stored with the votes. The state is streamed only when a follower needs it,
// from a consistent view of the store at that moment. A follower gets a note for that state. A copy, or
// a state from an older version, may be newer than its note, which is safe because a machine skips
// entries that it has already applied.
//
// It guarantees:
//   - After a crash the replica has its old state or the new one, with a log that continues it.
//   - A snapshot never takes a replica back to an older state.
//   - An interrupted transfer continues, as long as the same process sends it (send.go).
//   - A copy replaces a damaged state without taking anything from the replica's vote (copy.go).
//   - For Raft, the log always has an entry at the index of the snapshot, even if the snapshot
//     replaced it.
//
// The package has no goroutines, except while Take waits for Raft. Raft calls the Store in its main
// goroutine and in that of its state machine.
//
// Lock order: Store.inRaft, while Raft takes or installs a snapshot, then Store.applying, while the
// machine changes, then Store.noting, while a note is written.
package snapshot
