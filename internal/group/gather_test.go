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

type gatheredCall struct {
	number int
	caller *Caller
}

// gatherer is a Group that gathers, and records the size of each run.
type gatherer struct {
	Group[int, gatheredCall, gatheredCall]
	t     *testing.T
	sizes []int // guarded by the Group's mu
}

func newGatherer(t *testing.T) *gatherer {
	g := &gatherer{t: t}
	g.AtOnce = 2
	g.Gathers = func(int) bool { return true }
	g.Caller = func(in gatheredCall) *Caller { return in.caller }
	g.MaxWait = func(int, int) time.Duration { return maxGatherWait }
	g.Run = func(_ context.Context, _ int, in []gatheredCall, _ bool) ([]gatheredCall, error) {
		g.mu.Lock()
		g.sizes = append(g.sizes, len(in))
		g.mu.Unlock()
		time.Sleep(runTime)
		return in, nil
	}
	return g
}

// call makes a call for each key at once, and returns how long they took.
func (g *gatherer) call(number int, keys ...int) time.Duration {
	began := time.Now()
	in := gatheredCall{number, &Caller{Calls: len(keys)}}
	var calls sync.WaitGroup
	for _, key := range keys {
		calls.Go(func() {
			if out, err := g.Do(g.t.Context(), key, in, 1); out != in || err != nil {
				g.t.Errorf("call %d returned that of %d, %v", number, out.number, err)
			}
		})
	}
	calls.Wait()
	return time.Since(began)
}

// loop makes six callers call several times, each after a different pause.
func (g *gatherer) loop(times int, keys ...int) {
	var callers sync.WaitGroup
	for i := range 6 {
		callers.Go(func() {
			for range times {
				time.Sleep(time.Duration(i+1) * 11 * time.Microsecond)
				g.call(i, keys...)
			}
		})
	}
	callers.Wait()
}

func TestCallersInALoopKeepInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(t)
		if first, second := g.call(1, 0), g.call(2, 0); first != runTime || second != runTime {
			t.Errorf("the calls of a single caller took %v and %v, want %v", first, second, runTime)
		}
		g.loop(20, 0)
		if middle := g.sizes[len(g.sizes)-12:][:8]; slices.Min(middle) != 6 {
			t.Errorf("runs of %v calls, want all six callers in each after a while", g.sizes)
		}
		time.Sleep(time.Second)
		g.sizes = nil
		g.loop(3, 1)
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
			g.loop(1, 0)
			if took := g.call(1, 0); took != runTime {
				t.Fatalf("a single call after a burst took %v, want %v", took, runTime)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestCallersOfSeveralKeysKeepInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(t)
		run := g.Run
		g.Run = func(ctx context.Context, key int, in []gatheredCall, own bool) ([]gatheredCall, error) {
			time.Sleep(time.Duration(key) * runTime / 8) // the runs of the keys end at different times
			return run(ctx, key, in, own)
		}
		g.loop(20, 0, 1, 2)
		if middle := g.sizes[len(g.sizes)-36:][:24]; slices.Min(middle) != 6 {
			t.Errorf("runs of %v calls, want all six callers in each after a while", g.sizes)
		}
		time.Sleep(time.Second)
		for range 3 {
			if took, want := g.call(1, 0, 1, 2), runTime+runTime/4; took != want {
				t.Errorf("the calls of a single caller took %v, want %v: they must not wait for each other", took, want)
			}
		}
	})
}

func TestAStalledKeyFallsOutOfStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stalled, rounds = 1, 30
		g := newGatherer(t)
		run := g.Run
		g.Run = func(ctx context.Context, key int, in []gatheredCall, own bool) ([]gatheredCall, error) {
			if key == stalled {
				time.Sleep(time.Hour)
			}
			return run(ctx, key, in, own)
		}
		g.loop(20, 0)
		var others sync.WaitGroup
		for i := range 4 * rounds {
			others.Go(func() {
				time.Sleep(time.Duration(i) * runTime / 2)
				g.call(i, stalled)
			})
		}
		began := time.Now()
		g.loop(rounds, 0)
		if took, limit := time.Since(began), rounds*runTime*11/10+4*maxGatherWait; took > limit {
			t.Errorf("beside a stalled key, %d rounds took %v, want at most %v", rounds, took, limit)
		}
		others.Wait()
	})
}
