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
func (ds *diskSpace) compactionEnded(err error) {
	if err == nil {
		ds.stalled.freeAtFailure.Store(nil)
	}
	stuck := IsNoRoom(err) && ds.waitsForCompaction(diskroom.Wait)
	switch {
	case stuck && ds.done.Err() != nil:
		ds.compactions.PreferSteps() // never resumed, so that Close can flush
	case stuck && ds.stepsMayFit() && ds.stalled.stepping.CompareAndSwap(false, true):
		resume := ds.compactions.PreferSteps()
		defer ds.background.Go(func() { ds.stepOutOfStall(resume) }) // after Ended has noted the lack of room
	}
	ds.compactions.Ended(err) // ends the stall if steps are preferred
}

// waitsForCompaction reports whether writes are stalled, and no flush within a period can be the reason.
func (ds *diskSpace) waitsForCompaction(period time.Duration) bool {
	return ds.stalled.IsSet() && !ds.room.Flushes.ActiveWithin(period)
}

// stepsMayFit reports whether the steps have not failed, or the disk has gained space since.
func (ds *diskSpace) stepsMayFit() bool {
	then := ds.stalled.freeAtFailure.Load()
	return then == nil || ds.room.Free(diskroom.AssumePlenty)-*then >= ds.cfg.tableSize(compactedTableBytes)
}

// stepOutOfStall compacts in steps until space is no longer short, and then resumes Pebble's own compactions.
func (ds *diskSpace) stepOutOfStall(resume func()) {
	if ds.acquire() != nil {
		return
	}
	defer ds.release()
	hasRoom := func() bool { return !ds.cfg.DiskLow() && !ds.compactions.LackRoom() }
	if gaveUp := ds.compactUntil(ds.done, hasRoom); gaveUp {
		ds.stalled.freeAtFailure.Store(new(ds.room.Free(diskroom.AssumePlenty)))
	}
	ds.stalled.stepping.Store(false)
	resume()
}

// failIfStalled stops the store if writes keep waiting for a compaction without room. Not even deletions could help then.
func (ds *diskSpace) failIfStalled(compactionErr error) {
	if ds.compactions.Suspended() { // the stall is about to end
		return
	}
	if ds.waitsForCompaction(ds.cfg.hungDisk) && ds.stalled.OlderThan(ds.cfg.hungDisk) {
		ds.fatal(fmt.Errorf("writes have waited more than %v for a compaction: %w", ds.cfg.hungDisk, compactionErr))
	}
}
