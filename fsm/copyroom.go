package fsm

import (
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/internal/wait"
)

// The old copy of a rewritten value takes space until a compaction removes it. A leader accepts new TTLs only if
// their copies fit, but a follower may have less room, and an older leader does not check. So as a last resort,
// Apply compacts when the next copy would leave no room for that. An entry then never needs space for a second
// copy of all its values.

// minCopyCredit and maxCopyCredit limit how much a store copies between two measurements of the free space.
// The first is no more than any other entry may write.
const minCopyCredit, maxCopyCredit = 256 << 10, 64 << 20

// creditShare limits the credit to a part of Config.WorkBytes, because the disk may fill before the credit is used.
const creditShare = 8

// copyBudget limits the copies that new TTLs write.
type copyBudget struct {
	rewriting wait.Mutex     // held during a step of finishEntry, to bound their memory
	warnings  rate.Sometimes // about copies that wait for compactions

	mu     wait.Mutex // guards credit, and is held while copies wait for room
	credit int64      // bytes that may be copied before the free space is measured again
}

// makeRoomForCopies is called before copies of stored values are written. If a compaction cannot make room,
// something else has filled the disk, and the write goes ahead like any other.
func (s *Store) makeRoomForCopies(bytes int) {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	s.copies.credit -= int64(bytes)
	if s.copies.credit >= 0 {
		return
	}
	// A step of a compaction writes its tables, one of which may end with a value as large as these.
	needed := 2*int64(bytes) + (stepTables+1)*s.cfg.tableSize(compactedTableBytes)
	spare := s.room.free(assumePlenty) - needed - int64(s.db.Metrics().MemTable.Size)
	if spare < 0 && s.flushMemTables() == nil { // after an error, the commit fails too
		if s.room.free(assumePlenty) < needed {
			s.copies.warnings.Do(func() {
				s.cfg.Logger.Warn("new TTLs wait for a compaction, because the disk is full")
			})
			s.compactUntilFree(s.done, needed+min(s.cfg.WorkBytes/2, 2*maxCopyCredit))
		}
		spare = s.room.free(assumePlenty) - needed
	}
	// Only half, because other writes need space, too.
	s.copies.credit = max(min(spare/2, maxCopyCredit, s.cfg.WorkBytes/creditShare), minCopyCredit)
}
