package wait

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestForWaitsUnlessTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		began := time.Now()
		if !For(ctx, time.Minute) || time.Since(began) != time.Minute {
			t.Errorf("waited %v, want 1m", time.Since(began))
		}
		if For(ctx, time.Minute) || time.Since(began) != 90*time.Second {
			t.Errorf("returned after %v, want false when the context ends after 1m30s", time.Since(began))
		}
	})
}

func TestEveryYieldsUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		began, at := time.Now(), []time.Duration(nil)
		for now := range Every(ctx, time.Second) {
			at = append(at, now.Sub(began))
		}
		if want := []time.Duration{time.Second, 2 * time.Second, 3 * time.Second}; !slices.Equal(at, want) {
			t.Errorf("yielded after %v, want %v", at, want)
		}
	})
}

func TestEachRunsAllCallsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var sum atomic.Int64
		Each(slices.All([]int64{10, 20, 30}), func(i int, n int64) {
			time.Sleep(time.Minute)
			sum.Add(int64(i) * n)
		})
		if sum.Load() != 80 || time.Since(began) != time.Minute {
			t.Errorf("sum %d after %v, want 80 after 1m", sum.Load(), time.Since(began))
		}
	})
}

func TestUntilLeavesACallBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, stopping := errors.New("failed"), errors.New("stopping")
		if err := Until(t.Context(), func() error { return failed }); !errors.Is(err, failed) {
			t.Errorf("got %v, want the error of the call", err)
		}
		ctx, stop := context.WithCancelCause(t.Context())
		release := make(chan struct{})
		defer close(release)
		time.AfterFunc(time.Second, func() { stop(stopping) })
		if err := Until(ctx, func() error { <-release; return nil }); !errors.Is(err, stopping) {
			t.Errorf("got %v, want the cause of the context", err)
		}
	})
}
