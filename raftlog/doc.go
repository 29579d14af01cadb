// Package raftlog stores the Raft logs and votes of all replicas on one node.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// Guarantees: an entry is acknowledged, and can be read, only after its record was written and
// synced, even if an earlier process that was killed wrote the record. All shards share one
// journal, so concurrent calls cost one record and one sync; a single call does not wait for
// others. Acknowledged entries survive a crash, and every frame has a checksum. A term and the
// candidate voted for are one record, so a new term never appears next to an old candidate
// (hashicorp/raft#661). Both are kept when a replica leaves. Concurrent votes share their syncs, too.
// A replica that returns does not see
// the entries of its previous generation. After Reclaim, the journal is at most half as large as
// Config.JournalBytes, or 5/4 of what raft keeps if that is more.
//
// A damaged frame costs only its own entry (damage.go). The package refuses to open a journal if it
// cannot tell what a damaged or missing record held; the error names the record.
// Before it changes anything, it also verifies the pages of bbolt's files, all votes, the list of
// segments (verify.go) and the end of the journal (watermark.go).
//
// It refuses to append below the first
// index of a log and to delete from the middle of a log. After a write or sync has failed or hung,
// it refuses to continue: every later change returns the same error, and Config.Fatal is called
// once, because retrying a failed sync may report success for lost data. It never makes raft free
// entries: Full signals when the caller must do so, before it calls Reclaim. The caller must keep
// other processes out of the directory, with its lock file.
//
// Before the caller trims entries that other replicas still need, Keep copies them to the kept log
// (kept.go). That is a cache outside the journal: none of the guarantees above depends on it.
//
// Each pass over the journal reads ahead into a buffer of its own (scan.go), so small records are cheap to read.
//
// An AsyncLog in front of a replica's Shard lets a leader read entries shortly before they are
// durable, and reports which ones are not durable yet.
//
// Ownership: Log owns the journal, the cache and the committer goroutine, which makes every change
// to the journal. A Shard owns the positions of one replica and serialises its changes. Votes owns
// the vote file. Reclaim and Keep run on their caller's goroutine. The lock order is Log.reclaiming,
// Shard.write, Log.mu, Shard.mu, and separately ShardVotes.mu, Votes.write. All other locks are
// leaves.
//
// # An append that does not continue the log
//
// raft appends at last+1, with two exceptions. After a gap, an installed snapshot covers everything
// before the new entry, so the log restarts there, and a trim in the same record discards the
// earlier entries. At or below the last index, the entry replaces the one there and cuts everything
// after it, because the later frame wins. raft cuts explicitly first, so this happens only where
// that cut was not needed. Appending below the first index of a log that is not empty is an error.
// A log emptied by cuts or trims may start at any index.
//
// # Reclaiming the oldest records
//
// The journal can delete records only from its start, and an idle replica frees
// nothing. So Reclaim first carries forward the live entries of the records to
// delete: it appends them again, as frames that replace no other index. Then it
// writes a head, which states up to which record the journal may be missing, and
// deletes the records.
//
// A replay of the remaining records rebuilds the same logs, wherever a crash
// interrupted this, and whatever was appended, cut or trimmed meanwhile. The
// effect of a frame does not depend on the log before it: an entry removes all
// indexes from its own on and adds it, a carried entry adds its index, a cut or a
// trim removes those on one side of it. So after any frame the replay has exactly
// those indexes of the real log whose latest frame it has seen, and at the end,
// as no live entry is in a deleted record, all of them. There may be holes in
// between. A replay from record 1 on has no holes, and there a frame that does
// not fit is an error.
//
// Cuts, trims and drops are not carried forward: everything that they remove is older than they
// are, and is deleted with them. When the last frame of a shard is deleted, its generation number
// is forgotten and the next one is 1 again: there are no old entries left with which it could be
// confused.
package raftlog
