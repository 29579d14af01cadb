package fsm

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/fsm/internal/timestamp"
)

// Pebble stalls writes while its first level has too many layers. If the compaction that would merge them does not fit
// on the disk, the store ends the stall, and compacts in small steps. That cannot be left to the caller of CompactAll,
// which may be resting, or waiting for the same stall. If the steps don't fit either, the next stall is fatal, unless
// the disk has gained space by then.

// stall is the state of Pebble's write stalls.
type stall struct {
	timestamp.Last                       // since when Pebble has blocked writes
	stepping       atomic.Bool           // the steps have begun
	freeAtFailure  atomic.Pointer[int64] // the free space when they gave up; nil once a compaction has succeeded
}

// compactionEnded handles Pebble's CompactionEnd event.
func (s *Store) compactionEnded(err error) {
	if err == nil {
		s.stalled.freeAtFailure.Store(nil)
	}
	stuck := IsNoRoom(err) && s.waitsForCompaction(diskroom.Wait)
	switch {
	case stuck && s.done.Err() != nil:
		s.compactions.PreferSteps() // never resumed, so that Close can flush
	case stuck && s.stepsMayFit() && s.stalled.stepping.CompareAndSwap(false, true):
		resume := s.compactions.PreferSteps()
		defer s.background.Go(func() { s.stepOutOfStall(resume) }) // after Ended has noted the lack of room
	}
	s.compactions.Ended(err) // ends the stall if steps are preferred
}

// waitsForCompaction reports whether writes are stalled, and no flush within a period can be the reason.
func (s *Store) waitsForCompaction(period time.Duration) bool {
	return s.stalled.IsSet() && !s.room.Flushes.ActiveWithin(period)
}

// stepsMayFit reports whether the steps have not failed, or the disk has gained space since.
func (s *Store) stepsMayFit() bool {
	then := s.stalled.freeAtFailure.Load()
	return then == nil || s.room.Free(diskroom.AssumePlenty)-*then >= s.cfg.tableSize(compactedTableBytes)
}

// stepOutOfStall compacts in steps until space is no longer short, and then resumes Pebble's own compactions.
func (s *Store) stepOutOfStall(resume func()) {
	if s.acquire() != nil {
		return
	}
	defer s.release()
	hasRoom := func() bool { return !s.cfg.DiskLow() && !s.compactions.LackRoom() }
	if gaveUp := s.compactUntil(s.done, hasRoom); gaveUp {
		s.stalled.freeAtFailure.Store(new(s.room.Free(diskroom.AssumePlenty)))
	}
	s.stalled.stepping.Store(false)
	resume()
}

// failIfStalled stops the store if writes keep waiting for a compaction without room. Not even deletions could help then.
func (s *Store) failIfStalled(compactionErr error) {
	if s.compactions.Suspended() { // the stall is about to end
		return
	}
	if s.waitsForCompaction(s.cfg.hungDisk) && s.stalled.OlderThan(s.cfg.hungDisk) {
		s.fatal(fmt.Errorf("writes have waited more than %v for a compaction: %w", s.cfg.hungDisk, compactionErr))
	}
}
