package coalesce

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// callersRig is a Group with Callers. Runs with higher keys take longer.
type callersRig struct {
	Group[int, *Caller, *Caller]
	t    *testing.T
	runs atomic.Int64
}

func newCallersRig(t *testing.T, maxWait time.Duration) *callersRig {
	g := &callersRig{t: t}
	g.AtOnce = 2
	g.Caller = func(c *Caller) *Caller { return c }
	g.MaxWait = func(int, int) time.Duration { return maxWait }
	g.Run = func(_ context.Context, key int, in []*Caller, _ bool) ([]*Caller, error) {
		g.runs.Add(1)
		time.Sleep(runTime + time.Duration(key)*runTime/8)
		return in, nil
	}
	return g
}

// call makes a call for each key at once, and returns how long they took.
func (g *callersRig) call(keys ...int) time.Duration {
	began, c := time.Now(), NewCaller(len(keys))
	defer c.Done()
	var calls sync.WaitGroup
	for _, key := range keys {
		calls.Go(func() {
			if out, err := g.Do(g.t.Context(), key, c, 1); out != c || err != nil {
				g.t.Errorf("a call got another's result, or failed: %v", err)
			}
		})
	}
	calls.Wait()
	return time.Since(began)
}

func TestNoCallWaitsForFinishedCallersOrOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newCallersRig(t, time.Hour)
		var callers sync.WaitGroup
		for range 16 {
			callers.Go(func() {
				for range 20 {
					if took := g.call(1, 2, 3); took >= time.Hour {
						t.Error("two keys waited for each other")
					}
				}
			})
		}
		for range 20 {
			if took := g.call(0); took != runTime {
				t.Errorf("a call with another key took %v, want %v", took, runTime)
			}
		}
		callers.Wait()
		if took, want := g.call(2), runTime+runTime/4; took != want {
			t.Errorf("a lone call took %v, want %v", took, want)
		}
		synctest.Wait()
		if len(g.queues) > 0 {
			t.Error("a key is still remembered")
		}
	})
}

func TestASharedRunLastsUntilItsCallersAreDone(t *testing.T) {
	const slowKey = 80 // its runs take 11 times runTime
	for maxWait, want := range map[time.Duration]time.Duration{time.Hour: 9 * runTime, 2 * runTime: 3 * runTime} {
		synctest.Test(t, func(t *testing.T) {
			g := newCallersRig(t, maxWait)
			var callers sync.WaitGroup
			for _, keys := range [][]int{{0}, {0}, {0}, {0, slowKey}} { // the last two share a run
				callers.Go(func() { g.call(keys...) })
				synctest.Wait()
			}
			time.Sleep(3 * runTime)
			before := g.runs.Load()
			for range 5 {
				callers.Go(func() {
					if took := g.call(0); took != want {
						t.Errorf("with a MaxWait of %v, a call took %v, want %v", maxWait, took, want)
					}
				})
			}
			callers.Wait()
			if runs := g.runs.Load() - before; runs != 1 {
				t.Errorf("the waiting calls needed %d runs, want 1", runs)
			}
		})
	}
}

func TestRunsOfACongestedKeyFollowOneAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newCallersRig(t, time.Hour)
		g.Congested = func(int) bool { return true }
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() { g.call(0) })
		}
		callers.Wait()
		if runs := g.runs.Load(); runs != 2 {
			t.Errorf("%d runs, want one for the first call and one for the others", runs)
		}
	})
}

func TestAnUnsharedRunWaitsForItsCallerOnlyIfCongested(t *testing.T) {
	const slowKey = 80 // its runs take 11 times runTime
	for congested, want := range map[bool]time.Duration{false: runTime, true: 10 * runTime} {
		synctest.Test(t, func(t *testing.T) {
			g := newCallersRig(t, time.Hour)
			g.Congested = func(int) bool { return congested }
			var first sync.WaitGroup
			first.Go(func() { g.call(0, slowKey) })
			time.Sleep(2 * runTime)
			if took := g.call(0); took != want {
				t.Errorf("congested %v: a call took %v, want %v", congested, took, want)
			}
			first.Wait()
			if took := g.call(0); took != runTime {
				t.Errorf("congested %v: a lone call took %v, want %v", congested, took, runTime)
			}
		})
	}
}
