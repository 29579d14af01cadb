package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestUpdatesOfAKeyTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := keyLocks{locks: make(map[keyID]*keyLock)}
		var order []int
		var workers sync.WaitGroup
		for worker := range 4 {
			workers.Go(func() {
				ctx := t.Context()
				if worker == 2 { // it leaves the queue
					var cancel func()
					ctx, cancel = context.WithTimeout(ctx, time.Millisecond)
					defer cancel()
				}
				for range 3 {
					unlock, err := locks.lock(ctx, keyID{1, "total"})
					if err != nil {
						if !errors.Is(err, context.DeadlineExceeded) {
							t.Error(err)
						}
						return
					}
					order = append(order, worker)
					time.Sleep(time.Second)
					unlock()
				}
			})
			synctest.Wait()
		}
		workers.Wait()
		if want := slices.Repeat([]int{0, 1, 3}, 3); !slices.Equal(order, want) || len(locks.locks) > 0 {
			t.Errorf("got the turns %v and %d locks, want %v and none", order, len(locks.locks), want)
		}
	})
}
