package fsm

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// Keys are spread evenly, so all replicas of all shards fill their first level at the same time. If they then compacted
// at full speed, writes would be fast while no node compacts, and slow while all do. So a compaction pauses in
// proportion to its work, the less the more layers wait, and one pass lasts about until the next is due. Without
// writes, it does not pause (settle.go).

const (
	// maxPause is how many times as long as it works a compaction pauses at most.
	maxPause = 3
	// paceEvery is how long the number of layers is reused.
	paceEvery = 200 * time.Millisecond
	// maxPacedWork is the longest time between two writes of a compaction that counts as its work.
	maxPacedWork = 20 * time.Millisecond
)

// compactionPace is the state of Store.paceCompaction.
type compactionPace struct {
	applied  atomic.Int64 // bytes of rows in the current second
	quietFor atomic.Int64 // seconds since the last one with many writes

	mu       sync.Mutex // guards the fields below
	resumed  time.Time  // when the last pause ended
	measured time.Time
	pause    float64 // how many times as long as it has worked a compaction pauses
}

// endSecond is called once a second.
func (p *compactionPace) endSecond() {
	if p.applied.Swap(0) < quietBytes {
		p.quietFor.Add(1)
	} else {
		p.quietFor.Store(0)
	}
}

// quiet reports whether writes have ended.
func (p *compactionPace) quiet() bool { return p.quietFor.Load() >= quietSeconds }

// paceCompaction is called before each write of a compaction that Pebble has chosen.
func (s *Store) paceCompaction() {
	due, _ := s.cfg.topLevels()
	small := due < layersL0 // the disk has no room for further layers
	p := &s.compactions.pace
	if small || p.quiet() || !s.pebbleOpen.Load() || s.compactions.manual.Load() > 0 || s.cfg.DiskLow() {
		return
	}
	p.mu.Lock()
	now := time.Now()
	if now.Sub(p.measured) > paceEvery {
		p.measured, p.pause = now, pauseAt(int(s.db.Metrics().Levels[0].Sublevels), due)
	}
	pause := time.Duration(float64(min(max(now.Sub(p.resumed), 0), maxPacedWork)) * p.pause)
	p.resumed = now.Add(pause)
	p.mu.Unlock()
	wait.For(s.done, pause)
}

// pauseAt returns how many times as long as it works a compaction pauses. due is the number of layers that starts
// one, and at twice as many it runs at full speed.
func pauseAt(layers, due int) float64 {
	return maxPause * min(max(2-float64(layers)/float64(due), 0), 1)
}
