package diskroom

import (
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/timestamp"
)

// Flushes tracks the rows between Pebble's memtables and its tables.
type Flushes struct {
	committed atomic.Int64 // bytes of the batches that Pebble has taken
	flushed   atomic.Int64 // about how many of them are in tables
	inFlush   atomic.Int64 // committed when the running flush began; 0 if none is running
	writing   atomic.Int64 // bytes that the running flush has written
	needed    atomic.Int64 // the most that a failed attempt at that flush has tried to write

	running atomic.Bool
	wrote   timestamp.Last // when a flush last wrote to a table, or tried to
	failed  timestamp.Last // when a flush last lacked room
	waiting timestamp.Last // since when all flushes have lacked room
}

// NoteCommitted counts a batch that Pebble has taken.
func (f *Flushes) NoteCommitted(bytes int64) { f.committed.Add(bytes) }

// Committed returns the bytes of all those batches.
func (f *Flushes) Committed() int64 { return f.committed.Load() }

// NoteFlushed records that everything up to an earlier result of Committed is in tables.
func (f *Flushes) NoteFlushed(committed int64) { f.flushed.Store(committed) }

// Pending returns about how many bytes of the memtables are not on disk yet.
func (f *Flushes) Pending() int64 {
	return max(f.committed.Load()-f.writing.Load()-f.flushed.Load(), 0)
}

// Began records the beginning of a flush.
func (f *Flushes) Began() {
	f.running.Store(true)
	f.inFlush.Store(f.committed.Load())
}

// Following returns the bytes that Pebble has taken since the running flush began.
func (f *Flushes) Following() int64 {
	if before := f.inFlush.Load(); before > 0 {
		return f.committed.Load() - before
	}
	return 0
}

// Ended records the outcome of a flush.
func (f *Flushes) Ended(err error) {
	defer f.running.Store(false)
	defer f.writing.Store(0)
	if !pebblefs.IsNoRoom(err) {
		f.flushed.Add(f.writing.Load())
		f.needed.Store(0)
		f.inFlush.Store(0)
		f.waiting.Clear()
		return
	}
	f.needed.Store(max(f.needed.Load(), f.writing.Load()))
	f.failed.Set()
	if !f.waiting.IsSet() {
		f.waiting.Set()
	}
}

// LackRoom reports whether the last flush has failed for lack of room.
func (f *Flushes) LackRoom() bool { return f.waiting.IsSet() }

// LackedRoomFor reports whether all flushes have done so for longer than a period.
func (f *Flushes) LackedRoomFor(period time.Duration) bool { return f.waiting.OlderThan(period) }

// ActiveWithin reports whether writes may be waiting for a flush: one is running, lacks room, or has written to a table
// within a period.
func (f *Flushes) ActiveWithin(period time.Duration) bool {
	return f.running.Load() || f.LackRoom() || f.wrote.Within(period)
}
