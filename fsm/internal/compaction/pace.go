package compaction

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// Keys are spread evenly, so all replicas of all shards fill their first level at the same time. If they then compacted
// at full speed, writes would be fast while no node compacts, and slow while all do. So a compaction pauses in
// proportion to its work. The pauses shrink as layers pile up, so one pass ends at about the time the next is due.
// Without writes, it does not pause.

const (
	// Writes have ended when less than quietBytes were applied in each of the last quietSeconds.
	quietBytes, quietSeconds = 256 << 10, 3
	// maxPause is the highest ratio of a compaction's pauses to its work.
	maxPause = 3
	// paceEvery is how long the number of layers is reused.
	paceEvery = 200 * time.Millisecond
	// maxPacedWork is the longest time between two writes of a compaction that counts as its work.
	maxPacedWork = 20 * time.Millisecond
)

// pace is the state of Compactor.Pace.
type pace struct {
	applied  atomic.Int64 // bytes of rows in the current second
	quietFor atomic.Int64 // seconds since the last one with many writes
	busy     atomic.Bool  // the opposite of quiet, once the first second has been measured

	mu       sync.Mutex // guards the fields below
	resumed  time.Time  // when the last pause ended
	measured time.Time
	pause    float64 // the current ratio of pauses to work
}

// NoteApplied counts bytes of rows towards the rate of writes.
func (c *Compactor) NoteApplied(bytes int) { c.pace.applied.Add(int64(bytes)) }

// EndSecond must be called once a second.
func (c *Compactor) EndSecond() {
	p := &c.pace
	if p.applied.Swap(0) < quietBytes {
		p.quietFor.Add(1)
	} else {
		p.quietFor.Store(0)
	}
	p.busy.Store(!p.quiet())
}

// quiet reports whether writes have ended.
func (p *pace) quiet() bool { return p.quietFor.Load() >= quietSeconds }

// Pace is called before each write of a compaction. It pauses those that Pebble has chosen, and those that free garbage.
func (c *Compactor) Pace() {
	p := &c.pace
	if c.cfg.SmallDisk || p.quiet() || !c.attached.Load() || c.manual.Load() > c.unhurried.Load() || c.cfg.DiskLow() {
		return
	}
	p.mu.Lock()
	now := time.Now()
	if now.Sub(p.measured) > paceEvery {
		p.measured, p.pause = now, pauseAt(int(c.db.Metrics().Levels[0].Sublevels), c.cfg.Layers)
	}
	pause := time.Duration(float64(min(max(now.Sub(p.resumed), 0), maxPacedWork)) * p.pause)
	p.resumed = now.Add(pause)
	p.mu.Unlock()
	wait.For(c.cfg.Done, pause)
}

// pauseAt returns the ratio of a compaction's pauses to its work. due is the number of layers that starts
// one, and at twice as many it runs at full speed.
func pauseAt(layers, due int) float64 {
	return maxPause * min(max(2-float64(layers)/float64(due), 0), 1)
}
