package replica

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/raftlog"
)

// The journal is limited in bytes, but a start pays for each entry and key that it applies again, and a
// full journal has room for millions. So the replicas also take snapshots when many of them follow
// their last ones. Entries that a snapshot covers are only verified at a start, which is cheap.
// The tails therefore stay as long as they are.

const (
	// replayEntries is how many entries may follow the snapshots of a node: a second or two of CPU time.
	replayEntries = 1 << 18
	// replayEntryBytes raises that number for a journal above the default size, whose operator prefers
	// rare flushes to quick starts.
	replayEntryBytes = 2 << 10
	// entryCost is what an entry with one key costs a start, if each further key costs 1.
	entryCost = 5
	// expiredKeyBytes is a low estimate of the bytes for each key in a command of codec.KindExpire.
	expiredKeyBytes = 16
	// keysPause is the time after snapshots in which keys cause no new ones. Large batches
	// would otherwise make a node flush every second.
	keysPause = time.Minute
	// minSkippedEntries is the number of entries that take longer to read than a snapshot takes to store.
	minSkippedEntries = 1024
)

// replayLimit says when the next snapshots are due.
type replayLimit struct {
	entries  uint64
	keysFrom time.Time // when keys begin to count
}

func (s *Set) maxReplayEntries() uint64 {
	return uint64(max(replayEntries, s.cfg.JournalBytes/replayEntryBytes))
}

// drawReplayLimit is called after snapshots. Nodes get the same entries, and should not all flush at once.
func (s *Set) drawReplayLimit() replayLimit {
	entries := s.maxReplayEntries()
	return replayLimit{entries: entries - rand.N(entries/4), keysFrom: time.Now().Add(keysPause - rand.N(keysPause/4))}
}

// exceeds reports whether a start would have too much to apply.
func (s *Set) exceeds(limit replayLimit) bool {
	entries := s.uncoveredEntries()
	if !time.Now().Before(limit.keysFrom) {
		entries += s.furtherKeys.Load() / entryCost
	}
	return entries > limit.entries
}

// countKeys adds to furtherKeys. It stops at the limit, so that busy nodes decode few commands twice.
func (s *Set) countKeys(entries []fsm.Entry) {
	if s.furtherKeys.Load()/entryCost > s.maxReplayEntries() {
		return
	}
	keys := 0
	for i := range entries {
		keys += max(keysOf(entries[i].Command)-1, 0)
	}
	s.furtherKeys.Add(uint64(keys))
}

// keysOf returns how many keys a command writes. The machine reports malformed ones.
func keysOf(command []byte) (keys int) {
	switch kind := codec.KindOf(command); {
	case kind == codec.KindBundle:
		commands, err := codec.DecodeBundle(command)
		for i := 0; err == nil && i < len(commands); i++ {
			keys += keysOf(commands[i])
		}
	case kind == codec.KindExpire:
		keys = len(command) / expiredKeyBytes
	case kind.OfClient():
		if w, err := codec.DecodeWrite(command); err == nil {
			keys = w.Count
		}
	}
	return keys
}

// uncoveredEntries returns how many entries new snapshots would spare the next start.
func (s *Set) uncoveredEntries() (entries uint64) {
	for _, r := range s.trimmable() {
		covered, _ := r.snapshots.Covered()
		// Raft takes no snapshot during a replay, and advances its index only afterwards.
		if group := r.raft.Load(); group != nil {
			entries += max(group.AppliedIndex(), covered) - covered
		}
	}
	return entries
}

// snapshotEarly is snapshotAll for a journal that is not full. It trims nothing while a member
// needs older entries: the kept log of a small shard has no room for them, but the journal has.
func (s *Set) snapshotEarly(ctx context.Context) (trimmed bool, err error) {
	if err := s.takeSnapshots(ctx); err != nil {
		return false, err
	}
	replicas := s.trimmable()
	needs := s.needs(ctx, replicas, s.tailStarts(replicas))
	if len(replicas) < len(s.All()) || slices.ContainsFunc(needs, losesNeeded) {
		return false, nil
	}
	return true, s.trimTo(ctx, replicas, needs)
}

// losesNeeded reports whether entries that a member needs would leave the journal.
func losesNeeded(need raftlog.Need) bool {
	first, _ := need.Shard.FirstIndex() // a log that was dropped meanwhile only delays the truncation
	return max(first, need.From) < need.Through
}

// skipStoredEntries keeps Raft from reading the entries that the machine has applied in an earlier
// process. Only a shard's first start in this process may do that: later, its state may not be durable.
func (r *Replica) skipStoredEntries() error {
	durable := r.firstStart
	r.firstStart = false
	covered, _ := r.snapshots.Covered()
	if !durable || r.machine.Position().Index < covered+minSkippedEntries || r.held() != nil {
		return nil
	}
	return r.snapshots.CoverStored()
}
