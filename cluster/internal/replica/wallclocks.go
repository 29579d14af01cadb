package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Subtracting this machine's uptime from a wall clock gives its boot time. That changes only when the clock is set,
// so it shows both whether clocks agree and whether they have been stable.

const (
	// wallReadingLasts is how long a peer's answer counts. It survives a few lost ones.
	wallReadingLasts = 5 * time.Second
	// maxWallDifference, in ms, is how far two readings may be apart and still agree.
	maxWallDifference = 1000
	// stableAfter is how long a step of the clocks must last before it counts. Time servers correct a wrong
	// clock within a minute or two.
	stableAfter = 3 * time.Minute
)

// wallClocks combines this node's wall clock with those of its peers.
type wallClocks struct {
	cfg    *Config
	wanted wait.Flag // a request to poll now

	mu      sync.Mutex // guards the fields below
	peers   map[sharding.NodeID]wallReading
	boot    datadir.BootTime // what epochs are saved with
	last    int64            // the boot time by the last reading
	stepped time.Time        // since when the readings have agreed; zero before the first one
}

// wallReading is what a peer's wall clock showed, in Unix ms, between two uptimes of this machine.
type wallReading struct {
	wall           int64
	sent, received time.Duration
}

// bootTimes encloses the Unix time of the boot, in ms, unless most of its clocks are wrong in the same direction.
type bootTimes struct {
	earliest, latest int64
	clocks           int
}

// disputed reports whether the clocks are divided evenly, so that another one would decide.
func (t bootTimes) disputed() bool { return t.clocks%2 == 0 && !agree(t.earliest, t.latest) }

func agree(a, b int64) bool { return max(a-b, b-a) <= maxWallDifference }

func (w *wallClocks) note(node sharding.NodeID, read wallReading) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if read.sent >= w.peers[node].sent { // requests overlap
		w.peers[node] = read
	}
}

// bootTimes returns the median of the clocks. Of an even number, it returns both middle ones.
func (w *wallClocks) bootTimes() bootTimes {
	var earliest, latest []int64
	add := func(read wallReading) { // all times are rounded down
		earliest = append(earliest, read.wall-read.received.Milliseconds()-1)
		latest = append(latest, read.wall-read.sent.Milliseconds()+1)
	}
	own := wallReading{sent: w.cfg.Uptime.Now(), wall: w.cfg.Host.Wall().UnixMilli(), received: w.cfg.Uptime.Now()}
	add(own)

	w.mu.Lock()
	defer w.mu.Unlock()
	for node, read := range w.peers {
		if own.received-read.received > wallReadingLasts {
			delete(w.peers, node)
		} else {
			add(read)
		}
	}

	slices.Sort(earliest)
	slices.Sort(latest)
	n := len(earliest)
	return bootTimes{earliest: earliest[(n-1)/2], latest: latest[n/2], clocks: n}
}

// now returns the earliest current Unix time, in ms, that a reading allows.
func (w *wallClocks) now(read bootTimes) int64 {
	return read.earliest + w.cfg.Uptime.Now().Milliseconds()
}

// settle takes a reading that rests on enough clocks, and returns the boot time with which to save epochs. It ignores
// a step until that has lasted for stableAfter. While no reading has lasted that long, it keeps the latest one, which
// makes no outage seem longer, unless the clocks return to the first.
func (w *wallClocks) settle(read bootTimes) (datadir.BootTime, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if read.disputed() {
		if w.boot.Trust == datadir.Unknown {
			return datadir.BootTime{Wall: read.latest, Trust: datadir.Brief}, nil
		}
		return w.boot, nil
	}

	if w.stepped.IsZero() || !agree(read.latest, w.last) {
		w.stepped = time.Now()
	}
	w.last = read.latest

	switch {
	case time.Since(w.stepped) >= stableAfter:
		w.boot = datadir.BootTime{Wall: read.latest, Trust: datadir.Stable}
	case w.boot.Trust == datadir.Unknown:
		w.boot = datadir.BootTime{Wall: read.latest, Trust: datadir.Brief}
	case agree(read.latest, w.boot.Wall):
		w.boot.Wall = read.latest
	case w.boot.Trust == datadir.Stable:
	case agree(read.latest, w.boot.Wall-w.boot.Step):
		w.boot.Wall, w.boot.Step = read.latest, 0
	case read.latest > w.boot.Wall:
		w.boot.Wall, w.boot.Step = read.latest, w.boot.Step+read.latest-w.boot.Wall
	}

	if saved := w.cfg.Applied.BootTime(); saved.Trust == w.boot.Trust && withinMargin(saved.Wall, w.boot.Wall) {
		return w.boot, nil
	}
	return w.boot, w.cfg.Applied.NoteBootTime(w.boot)
}
