package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/manykv/manykv/internal/testhook/simhost"
)

// The values of Config.Store.
const (
	StoreWAL  = "wal"    // hashicorp/raft-wal: one sync per record
	StoreBolt = "boltdb" // hashicorp/raft-boltdb/v2: two syncs per record
)

const (
	// defaultGather is how long callers woken by one commit need to submit their next entries. A
	// sync takes longer on any disk.
	defaultGather = 100 * time.Microsecond

	// maxYields bounds that wait when the clock does not advance: the clock of testing/synctest
	// stands still while any goroutine runs. A yield takes 100 ns or more, so this is 1 ms or more,
	// which exceeds any sensible Gather.
	maxYields = 1 << 14

	// defaultCacheBytes holds a few seconds of writes, which replication and apply read again.
	defaultCacheBytes = 32 << 20

	// defaultJournalBytes makes flushes rare, and is read within seconds at a start.
	defaultJournalBytes = 512 << 20

	// minJournalBytes has room for several raft-wal files with several records each. In a smaller
	// journal, most of the space would be the file being written.
	minJournalBytes = 8 << 20

	// journalParts is the number of raft-wal files that make up JournalBytes. Whole files are
	// reclaimed, so each should be a small part.
	journalParts = 8

	// maxCommitBytes is the maximum size of a record: reading one entry reads its whole record, and
	// every caller waits for the whole record.
	maxCommitBytes = 4 << 20

	// maxEntryBytes bounds the data and extensions of one entry. raft limits
	// its messages by number of entries, so this is what limits their size.
	maxEntryBytes = 1 << 20

	// maxSegmentBytes and minSegmentBytes limit the size of a raft-wal file. Files are
	// pre-allocated, and reclaimed as a whole.
	maxSegmentBytes = 64 << 20
	minSegmentBytes = 1 << 20

	// stallLimit is how long a write may take before the disk counts as broken. A restart
	// may cure it, and ends the requests that wait for it.
	stallLimit = 10 * time.Second
)

// ErrClosed is returned by every change after Close.
var ErrClosed = errors.New("raftlog: closed")

// Config configures a Log. Only Dir is required.
type Config struct {
	Dir        string        // created if absent; the journal is Dir/journal
	Store      string        // StoreWAL (default) or StoreBolt
	Gather     time.Duration // how long a commit waits for the callers of the previous one; default 100 µs
	CacheBytes int64         // recent records kept in memory, bytes over all shards; default 32 MiB

	// JournalBytes is the size of the journal above which Full requests a
	// Reclaim; default 512 MiB, at least 8 MiB. On disk raft-wal adds up to two
	// files of an eighth of it, at most 64 MiB each; a bbolt file does not
	// shrink.
	JournalBytes int64
	// Stagger makes Full request each Reclaim early, by a random amount of up to a quarter of JournalBytes.
	// Nodes get the same entries, so they would otherwise all flush and truncate at the same moment.
	Stagger bool

	// Fatal is called once, when a write failed or hung; the process must then
	// stop. It runs on a goroutine of the log, so it must not call Close. If
	// nil, the log panics.
	Fatal  func(error)
	Logger *slog.Logger // nil discards

	// Committed, if set, is called for each record that became durable, with its
	// size and how long writing and syncing took. Callers wait until it returns.
	Committed func(bytes int, took time.Duration)

	// MakeRoom, if set, is called before a record of so many bytes is written. The write may also create the
	// journal's next file.
	MakeRoom func(bytes int64)
	// Fits, if set, reports whether the disk can spare so many bytes to allocate that file in advance.
	Fits func(bytes int64) bool

	// Kept is the kept log in Dir, and RoomToKeep reports whether the disk can spare so many more
	// bytes for it. Only Keep needs them.
	Kept       *Kept
	RoomToKeep func(bytes int64) bool

	// Simulated is the disk of a simulated node; nil in production.
	Simulated simhost.Disk
}

func (c Config) withDefaults() (Config, error) {
	if c.Dir == "" {
		return c, errors.New("raftlog: Dir is empty, want a directory")
	}
	c.Store = cmp.Or(c.Store, StoreWAL)
	if c.Store != StoreWAL && c.Store != StoreBolt {
		return c, fmt.Errorf("raftlog: Store is %q, want %q or %q", c.Store, StoreWAL, StoreBolt)
	}
	c.Gather = cmp.Or(c.Gather, defaultGather)
	if c.Simulated != nil {
		c.Gather = -1 // virtual time stands still while a commit yields
	}
	c.CacheBytes = cmp.Or(c.CacheBytes, defaultCacheBytes)
	c.JournalBytes = cmp.Or(c.JournalBytes, defaultJournalBytes)
	if c.JournalBytes < minJournalBytes {
		return c, fmt.Errorf("raftlog: JournalBytes is %d, want 0 (the default) or at least %d", c.JournalBytes, int64(minJournalBytes))
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Committed == nil {
		c.Committed = func(int, time.Duration) {}
	}
	if c.MakeRoom == nil {
		c.MakeRoom = func(int64) {}
	}
	c.Kept = cmp.Or(c.Kept, new(Kept))
	return c, nil
}

// segmentBytes is the size of one raft-wal file.
func (c Config) segmentBytes() int {
	return int(min(max(c.JournalBytes/journalParts, minSegmentBytes), maxSegmentBytes))
}

// commitBytes is the maximum size of a record. It always has room for the largest entry and the
// trim that may precede it.
func (c Config) commitBytes() int {
	return int(min(max(c.JournalBytes/journalParts, maxFrameBytes+markBytes), maxCommitBytes))
}

// Stats has counters since Open and the current size of the journal. Sizes are those of frames.
type Stats struct {
	Entries   uint64 // raft entries written, except those carried forward
	Carried   uint64 // bytes carried forward
	Reclaimed uint64 // bytes in the records deleted
	Damaged   uint64 // damaged records found
	Journal   int64  // bytes in all records
	Live      int64  // bytes of readable entries, the minimum to which Reclaim can shrink the journal
	Kept      int64  // bytes of the kept log
}
