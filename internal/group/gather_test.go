package group

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const maxGatherWait = 2 * runTime

// gatherer is a Group that gathers, and records the size of each run.
type gatherer struct {
	Group[int, int, int]
	t     *testing.T
	sizes []int // guarded by the Group's mu
}

func newGatherer(t *testing.T) *gatherer {
	g := &gatherer{t: t}
	g.AtOnce = 2
	g.Gathers = func(int) bool { return true }
	g.MaxWait = func(int, int) time.Duration { return maxGatherWait }
	g.Run = func(_ context.Context, _ int, in []int, _ bool) ([]int, error) {
		g.mu.Lock()
		g.sizes = append(g.sizes, len(in))
		g.mu.Unlock()
		time.Sleep(runTime)
		return in, nil
	}
	return g
}

// call returns how long a call took.
func (g *gatherer) call(key, in int) time.Duration {
	began := time.Now()
	if out, err := g.Do(g.t.Context(), key, in, 1); out != in || err != nil {
		g.t.Errorf("call %d returned %d, %v", in, out, err)
	}
	return time.Since(began)
}

// loop makes six callers call several times, each after a different pause.
func (g *gatherer) loop(key, times int) {
	var callers sync.WaitGroup
	for i := range 6 {
		callers.Go(func() {
			for range times {
				time.Sleep(time.Duration(i+1) * 11 * time.Microsecond)
				g.call(key, i)
			}
		})
	}
	callers.Wait()
}

func TestCallersInALoopKeepInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(t)
		if first, second := g.call(0, 1), g.call(0, 2); first != runTime || second != runTime {
			t.Errorf("the calls of a single caller took %v and %v, want %v", first, second, runTime)
		}
		g.loop(0, 20)
		if middle := g.sizes[len(g.sizes)-12:][:8]; slices.Min(middle) != 6 {
			t.Errorf("runs of %v calls, want all six callers in each after a while", g.sizes)
		}
		time.Sleep(time.Second)
		g.sizes = nil
		g.loop(1, 3)
		if want := []int{1, 6, 6, 5}; !slices.Equal(g.sizes, want) {
			t.Errorf("with another key, runs of %v calls, want %v", g.sizes, want)
		}
		if took := g.call(1, 1); took != runTime+maxGatherWait {
			t.Errorf("a call after the others have left took %v, want a run and a pause", took)
		}
		time.Sleep(time.Second)
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.queues) > 0 {
			t.Error("a key is still remembered")
		}
	})
}

func TestACallAfterABurstDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(t)
		for range 20 {
			g.loop(0, 1)
			if took := g.call(0, 1); took != runTime {
				t.Fatalf("a single call after a burst took %v, want %v", took, runTime)
			}
			time.Sleep(time.Second)
		}
	})
}
