package fsm

import (
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/internal/wait"
)

// The old copy of a rewritten value takes space until a compaction removes it. A leader accepts new TTLs only if
// their copies fit, but a follower may have less room, and an older leader does not check. So a batch copies a value
// only if that leaves room for a compaction. Otherwise it leaves the value to the steps of finishEntry. Those run
// one at a time in the whole store, bypass the write buffers, and compact when they need room. So however many shards
// apply new TTLs, they never need space for a second copy of all their values.

// minCopyCredit and maxCopyCredit limit how much a store copies between two measurements of the free space.
// The first is no more than any other entry may write.
const minCopyCredit, maxCopyCredit = 256 << 10, 64 << 20

// creditShare limits the credit to a part of Config.WorkBytes, because the disk may fill before the credit is used.
const creditShare = 8

// copyBudget limits the copies that new TTLs write.
type copyBudget struct {
	rewriting wait.Mutex     // held during a step of finishEntry, to bound their memory and disk space; guards unchecked
	unchecked int            // bytes that steps have copied since one made room
	warnings  rate.Sometimes // about copies that wait for compactions

	mu        wait.Mutex   // guards credit
	credit    int64        // bytes that batches may copy before the free space is measured again
	inBatches atomic.Int64 // bytes of the copies in open batches
}

// admitCopy reports whether a batch may copy a value. If so, the batch must call releaseCopies when it ends.
func (s *Store) admitCopy(bytes int) bool {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	s.copies.credit -= int64(bytes)
	if s.copies.credit < 0 {
		needed := s.roomForCopies(bytes) + s.unflushedBytes(s.db.Metrics()) // in the order in which rows move
		spare := s.room.Free(diskroom.AssumePlenty) - needed
		if spare < 0 {
			return false
		}
		// Only half, because other writes need space, too.
		s.copies.credit = min(spare/2, maxCopyCredit, s.cfg.WorkBytes/creditShare)
	}
	s.copies.inBatches.Add(int64(bytes))
	return true
}

func (s *Store) releaseCopies(b *rowBatch) {
	if b.copied > 0 {
		s.copies.inBatches.Add(-int64(b.copied))
	}
}

// roomForCopies returns the free space that copies need, together with the rows that have yet to reach Pebble, and one
// step of a compaction. That step writes its tables, one of which may end with a value as large as these.
func (s *Store) roomForCopies(bytes int) int64 {
	pending := s.copies.inBatches.Load() + int64(s.buffered())
	return pending + 2*int64(bytes) + (compaction.StepTables+1)*s.cfg.tableSize(compactedTableBytes)
}

// makeRoomForStep is called before a step of finishEntry commits. If a compaction cannot make room,
// something else has filled the disk, and the write goes ahead like any other.
func (s *Store) makeRoomForStep(bytes int) {
	s.copies.unchecked += bytes
	if s.copies.unchecked <= minCopyCredit {
		return
	}
	s.copies.unchecked = 0
	needed := s.roomForCopies(bytes)
	if needed+int64(s.db.Metrics().MemTable.Size) <= s.room.Free(diskroom.AssumePlenty) {
		return
	}
	if s.flushMemTables() != nil || s.room.Free(diskroom.AssumePlenty) >= needed { // after an error, the commit fails too
		return
	}
	s.copies.warnings.Do(func() { s.cfg.Logger.Warn("new TTLs wait for a compaction, because the disk is full") })
	s.compactUntilFree(s.done, needed+min(s.cfg.WorkBytes/2, 2*maxCopyCredit))
}
