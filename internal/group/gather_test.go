package group

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestGatheringRunsWaitForTheLastCallers(t *testing.T) {
	const runTime = 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		var sizes []int // runs follow one another
		g := &Group[int, int, int]{AtOnce: 2, Gathers: func(int) bool { return true }}
		g.Run = func(_ context.Context, _ int, in []int, _ bool) ([]int, error) {
			sizes = append(sizes, len(in))
			time.Sleep(runTime)
			return in, nil
		}
		call := func(in int) time.Duration {
			began := time.Now()
			if out, err := g.Do(t.Context(), 0, in, 1); out != in || err != nil {
				t.Errorf("call %d returned %d, %v", in, out, err)
			}
			return time.Since(began)
		}
		if first, second := call(1), call(2); first != runTime || second != runTime {
			t.Errorf("the calls of a single caller took %v and %v, want %v", first, second, runTime)
		}
		sizes = nil
		var callers sync.WaitGroup
		for i := range 4 {
			callers.Go(func() {
				for range 3 {
					time.Sleep(time.Duration(i+1) * time.Millisecond)
					call(i)
				}
			})
		}
		callers.Wait()
		if want := []int{1, 4, 4, 3}; !slices.Equal(sizes, want) {
			t.Errorf("runs of %v calls, want %v", sizes, want)
		}
		if took := call(1); took != runTime+runTime/pauseShare {
			t.Errorf("a call after the others have left took %v, want a run and a pause", took)
		}
		time.Sleep(time.Second)
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.queues) > 0 {
			t.Error("the key is still remembered")
		}
	})
}
