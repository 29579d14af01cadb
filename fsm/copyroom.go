package fsm

import (
	"context"
	"math"
	"sync"

	"github.com/manykv/manykv/internal/wait"
)

// The old copy of a rewritten value takes space until a compaction removes it. A leader accepts new TTLs only if
// their copies fit, but a follower may have less room, and an older leader does not check. So as a last resort,
// Apply compacts when the next copy would leave no room for that. An entry then never needs space for a second
// copy of all its values.

// minCopyCredit and maxCopyCredit limit how much a store copies between two measurements of the free space.
// The first is no more than any other entry may write.
const minCopyCredit, maxCopyCredit = 256 << 10, 64 << 20

// makeRoomForCopies is called before copies of stored values are written. If a compaction cannot make room,
// something else has filled the disk, and the write goes ahead like any other.
func (s *Store) makeRoomForCopies(bytes int) {
	s.copying.Lock()
	defer s.copying.Unlock()
	s.copyCredit -= int64(bytes)
	if s.copyCredit >= 0 {
		return
	}
	// A step of a compaction writes its tables, one of which may end with a value as large as these.
	needed := 2*int64(bytes) + (stepTables+1)*s.cfg.tableSize(compactedTableBytes)
	spare := s.freeBytes() - needed - int64(s.db.Metrics().MemTable.Size)
	if spare < 0 && s.flushMemTables() == nil { // after an error, the commit fails too
		for before, free := int64(-1), s.freeBytes(); free < needed && free > before; before, free = free, s.freeBytes() {
			s.compactUntilFree(needed + min(s.cfg.WorkBytes/2, 2*maxCopyCredit)) // steps that had no room may have it next time
		}
		spare = s.freeBytes() - needed
	}
	s.copyCredit = min(max(spare/2, minCopyCredit), maxCopyCredit) // other writes need some, too
}

// compactUntilFree compacts the store until the disk has so many bytes free, or nothing is left to compact.
func (s *Store) compactUntilFree(bytes int64) {
	s.copiesWait.Do(func() { s.cfg.Logger.Warn("new TTLs wait for a compaction, because the disk is full") })
	ctx, cancel := context.WithCancel(s.done)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for s.freeBytes() < bytes {
			_ = s.endViews() // they keep the old tables, and their readers can start again
			if !wait.For(ctx, roomPoll) {
				return
			}
		}
	})
	if err := s.compactUpperLevels(ctx); err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("could not remove the old copies of values with new TTLs", "error", err)
	}
}

// freeBytes returns the free space of the disk. If the file system does not tell, there is plenty.
func (s *Store) freeBytes() int64 {
	usage, err := s.cfg.measure(s.cfg.Dir)
	if err != nil || usage.Size == 0 {
		return math.MaxInt64
	}
	return usage.Free
}
