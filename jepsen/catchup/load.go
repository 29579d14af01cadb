//go:build linux

package catchup

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// callers is the number of goroutines of a steady load. Each has its own blocks. There are enough that slow calls
// seldom delay the next ones.
const callers = 32

// call is a successful call of a steady load.
type call struct {
	write bool
	// due is when the call should have begun. It is earlier than began if the caller's last call was still running.
	// Latencies count from then, or a stall would show in only one call for each caller.
	due, began, ended time.Time
}

// steady writes and reads random blocks of a dataset at a fixed rate.
type steady struct {
	cancel  context.CancelFunc
	callers sync.WaitGroup

	mu    sync.Mutex // guards calls
	calls []call
}

// startSteady starts a load with a number of writes per second, and as many reads.
func (r *run) startSteady(ctx context.Context, d *dataset, writes float64) *steady {
	running, cancel := context.WithCancel(ctx)
	s := &steady{cancel: cancel}
	period := time.Duration(callers * float64(time.Second) / (2 * writes))
	for caller := range callers {
		s.callers.Go(func() { s.run(ctx, running, d, caller, period) })
	}
	r.background.Go(s.callers.Wait)
	return s
}

// run makes one caller's calls until running ends. Only ctx interrupts a call.
func (s *steady) run(ctx, running context.Context, d *dataset, caller int, period time.Duration) {
	next := time.Now().Add(period * time.Duration(caller) / callers)
	for write := true; running.Err() == nil; write, next = !write, next.Add(period) {
		c := call{write: write, due: next}
		if early := time.Until(next); early > 0 {
			if !wait.For(running, early) {
				return
			}
			c.due = time.Now() // a late timer is not the cluster's fault
		}
		block := rand.IntN(len(d.versions)/callers)*callers + caller
		var err error
		c.began = time.Now()
		if write {
			err = d.write(ctx, block, 1)
		} else {
			err = d.read(ctx, block)
		}
		c.ended = time.Now()
		if err == nil {
			s.add(c)
		} else if !write && ctx.Err() == nil { // a write counts its own failures
			d.fail(err)
		}
	}
}

func (s *steady) add(c call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, c)
}

// stop waits for the calls in progress, and returns all successful ones.
func (s *steady) stop() []call {
	s.cancel()
	s.callers.Wait()
	return s.calls
}

// latencies returns the sorted latencies of the writes or reads that were due or running between two times.
func latencies(calls []call, write bool, from, to time.Time) (sorted []time.Duration) {
	for _, c := range calls {
		if c.write == write && !c.ended.Before(from) && !c.due.After(to) {
			sorted = append(sorted, c.ended.Sub(c.due))
		}
	}
	slices.Sort(sorted)
	return sorted
}
