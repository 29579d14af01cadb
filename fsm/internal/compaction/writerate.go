package compaction

import "sync/atomic"

// Writes have ended when less than quietBytes were applied in each of the last quietSeconds.
const quietBytes, quietSeconds = 256 << 10, 3

// writeRate tells whether further writes would soon undo the result of an optional compaction.
type writeRate struct {
	applied  atomic.Int64 // bytes of rows in the current second
	quietFor atomic.Int64 // seconds since the last one with many writes
	busy     atomic.Bool  // the opposite of quiet, once the first second has been measured
}

// NoteApplied counts bytes of rows towards the rate of writes.
func (c *Compactor) NoteApplied(bytes int) { c.writes.applied.Add(int64(bytes)) }

// EndSecond must be called once a second.
func (c *Compactor) EndSecond() {
	w := &c.writes
	if w.applied.Swap(0) < quietBytes {
		w.quietFor.Add(1)
	} else {
		w.quietFor.Store(0)
	}
	w.busy.Store(!w.quiet())
}

// quiet reports whether writes have ended.
func (w *writeRate) quiet() bool { return w.quietFor.Load() >= quietSeconds }
