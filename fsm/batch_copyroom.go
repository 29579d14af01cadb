package fsm

import (
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/internal/testhook/invariant"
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
func (w *rewriter) admitCopy(bytes int) bool {
	w.copies.mu.Lock()
	defer w.copies.mu.Unlock()
	w.copies.credit -= int64(bytes)
	if w.copies.credit < 0 {
		needed := w.roomForCopies(bytes) + w.unflushedBytes(w.db.Metrics()) // in the order in which rows move
		spare := w.room.Free(diskroom.AssumePlenty) - needed
		if spare < 0 {
			return false
		}
		// Only half, because other writes need space, too.
		w.copies.credit = min(spare/2, maxCopyCredit, w.cfg.WorkBytes/creditShare)
	}
	w.copies.inBatches.Add(int64(bytes))
	return true
}

func (w *rewriter) releaseCopies(b *rowBatch) {
	if b.copied > 0 {
		left := w.copies.inBatches.Add(-int64(b.copied))
		if invariant.Enabled && left < 0 {
			invariant.Violated("batches have released %d more bytes than they have copied", -left)
		}
	}
}

// roomForCopies returns the free space that copies need, together with the rows that have yet to reach Pebble, and one
// step of a compaction. That step writes its tables, one of which may end with a value as large as these.
func (w *rewriter) roomForCopies(bytes int) int64 {
	pending := w.copies.inBatches.Load() + w.buffers.bytes.Load()
	return pending + 2*int64(bytes) + (compaction.StepTables+1)*w.cfg.tableSize(compactedTableBytes)
}

// makeRoomForStep is called before a step of finishEntry commits. If a compaction cannot make room,
// something else has filled the disk, and the write goes ahead like any other.
func (w *rewriter) makeRoomForStep(bytes int) {
	w.copies.unchecked += bytes
	if w.copies.unchecked <= minCopyCredit {
		return
	}
	w.copies.unchecked = 0
	needed := w.roomForCopies(bytes)
	if needed+int64(w.db.Metrics().MemTable.Size) <= w.room.Free(diskroom.AssumePlenty) {
		return
	}
	if w.flusher.flushMemTables() != nil || w.room.Free(diskroom.AssumePlenty) >= needed { // after an error, the commit fails too
		return
	}
	w.copies.warnings.Do(func() { w.cfg.Logger.Warn("new TTLs wait for a compaction, because the disk is full") })
	w.disk.compactUntilFree(w.done, needed+min(w.cfg.WorkBytes/2, 2*maxCopyCredit))
}
