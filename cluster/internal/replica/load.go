package replica

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// sampleEvery is the interval between two samples of a replica's load.
	sampleEvery = time.Second
	// loadIntervals is how many intervals the rates cover: enough to even out bursts.
	loadIntervals = 5
)

// load measures how many keys a replica serves. Requests only add to a counter; rates come from samples of it.
type load struct {
	read, written atomic.Uint64

	mu      sync.Mutex
	samples []loadSample // oldest first
}

type loadSample struct {
	at            time.Time
	read, written uint64
}

// CountRead adds to the keys that clients have read from this replica.
func (r *Replica) CountRead(keys int) { r.load.read.Add(uint64(keys)) }

// CountWritten adds to the keys that clients have written while this replica led.
func (r *Replica) CountWritten(keys int) { r.load.written.Add(uint64(keys)) }

// SampleLoad keeps the rates in the replicas' status current until ctx ends.
func (s *Set) SampleLoad(ctx context.Context) {
	for wait.For(ctx, sampleEvery) {
		for _, r := range s.All() {
			r.load.sample(time.Now())
		}
	}
}

func (l *load) sample(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.samples) > loadIntervals {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	l.samples = append(l.samples, loadSample{now, l.read.Load(), l.written.Load()})
}

// rates returns keys per second. They are rounded up, so that only an idle replica has 0.
func (l *load) rates() (read, written uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.samples) < 2 {
		return 0, 0
	}
	first, last := l.samples[0], l.samples[len(l.samples)-1]
	rate := func(keys uint64) uint64 { return uint64(math.Ceil(float64(keys) / last.at.Sub(first.at).Seconds())) }
	return rate(last.read - first.read), rate(last.written - first.written)
}
