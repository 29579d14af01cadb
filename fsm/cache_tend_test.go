package fsm

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

// runUntilCleanup runs each function in a goroutine.
func runUntilCleanup(t *testing.T, all ...func(context.Context)) {
	var running sync.WaitGroup
	for _, run := range all {
		running.Go(func() { run(t.Context()) })
	}
	t.Cleanup(running.Wait)
}

func TestAnUndoIsWarmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const old, fresh = 1, 2 // fenceAt renames bucket 1
		s := openCached(t, 16<<20, 1<<20)
		c := crowdedStore{s, t, leading(t, s, 1)}
		runUntilCleanup(t, s.RunCache)
		c.load(old, servicePairs)
		c.load(fresh, servicePairs)
		for generation := uint8(2); generation < 6; generation += 2 {
			s.AddDemand(map[uint64]int64{old: 1000})
			s.WarmReplacement(t.Context(), fresh, old)
			run1(t, c.d, fenceAt(generation, false))
			s.AddDemand(map[uint64]int64{fresh: 1000})
			time.Sleep(time.Second)
			if c.uncached(old) != servicePairs {
				t.Fatal("replaced contents are still cached")
			}
			s.WarmReplacement(t.Context(), old, fresh)
			c.wantCached("before the undo", old)
			run1(t, c.d, fenceAt(generation+1, true))
			time.Sleep(time.Second)
			c.wantCached("after the undo", old)
		}
	})
}

func TestWarmingPausesUnlessReadersMiss(t *testing.T) {
	for _, miss := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := openCrowded(t)
			budget := c.cfg.Budget
			runUntilCleanup(t, budget.Run, func(ctx context.Context) {
				for wait.For(ctx, 10*time.Millisecond) {
					budget.NoteCall(false, time.Millisecond, 0)
				}
			})
			time.Sleep(5 * time.Second)
			c.AddDemand(map[uint64]int64{serviceBucket: 1000})
			if miss {
				look(t, c.d, serviceBucket, "key-1000")
			}
			budget.Charge(background.Warming, 100*time.Millisecond) // work takes no virtual time
			began := time.Now()
			testkit.Must(t, c.warmCache(t.Context()))
			c.wantCached("after warming", serviceBucket)
			if paused := time.Since(began); (paused == 0) != miss {
				t.Errorf("readers have missed keys: %v; warming has paused for %v", miss, paused)
			}
		})
	}
}
