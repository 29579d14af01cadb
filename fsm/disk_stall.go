package fsm

import (
	"fmt"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/fsm/internal/timestamp"
)

// Pebble stalls writes while its first level has too many layers. If the compaction that would merge them does not fit
// on the disk, the store ends the stall, and compacts in small steps. That cannot be left to the caller of CompactAll,
// which may be resting, or waiting for the same stall. If the steps don't fit either, the next stall is fatal.

// stall is the state of Pebble's write stalls.
type stall struct {
	timestamp.Last             // since when Pebble has blocked writes
	stepping       atomic.Bool // the steps have begun
	stepsFailed    atomic.Bool // they have given up, and no compaction has succeeded since
}

// relieveStall must be called from Pebble's CompactionEnd event, before the Compactor's Ended, which then ends the stall.
func (s *Store) relieveStall(compactionErr error) {
	if compactionErr == nil {
		s.stalled.stepsFailed.Store(false)
	}
	if !IsNoRoom(compactionErr) || !s.stalled.IsSet() || !s.ready.Load() {
		return
	}
	if s.room.Flushes.LackRoom() || s.room.Flushes.WroteWithin(diskroom.Wait) { // writes may be waiting for that instead
		return
	}
	if s.done.Err() != nil {
		s.compactions.PreferSteps() // never resumed, so that Close can flush
		return
	}
	if s.stalled.stepsFailed.Load() || !s.stalled.stepping.CompareAndSwap(false, true) {
		return
	}
	resume := s.compactions.PreferSteps()
	s.background.Go(func() {
		if s.acquire() != nil {
			return
		}
		defer s.release()
		s.stalled.stepsFailed.Store(s.compactUntil(s.done, func() bool { return false }))
		s.stalled.stepping.Store(false)
		resume()
	})
}

// failIfStalled stops the store if writes keep waiting for a compaction without room. Not even deletions could help then.
func (s *Store) failIfStalled(compactionErr error) {
	flushing := s.room.Flushes.LackRoom() || s.room.Flushes.WroteWithin(s.cfg.hungDisk)
	if flushing || s.compactions.Suspended() { // the stall has another cause, or is about to end
		return
	}
	if s.stalled.OlderThan(s.cfg.hungDisk) {
		s.fatal(fmt.Errorf("writes have waited more than %v for a compaction: %w", s.cfg.hungDisk, compactionErr))
	}
}
