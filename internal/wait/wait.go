package wait

import (
	"context"
	"iter"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// For waits for d. It returns false if ctx ended first.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Jitter returns a random time from d/2 to d. Callers that fail together and pause for such a time
// do not retry together.
func Jitter(d time.Duration) time.Duration { return d - rand.N(d/2+1) }

// Every yields at each tick of a time.Ticker until ctx ends.
func Every(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTicker(period)
		defer tick.Stop()
		for {
			select {
			case now := <-tick.C:
				if !yield(now) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// Each calls do for all items concurrently, and returns when all calls have returned.
func Each[K, V any](items iter.Seq2[K, V], do func(K, V)) {
	var all sync.WaitGroup
	for k, v := range items {
		all.Go(func() { do(k, v) })
	}
	all.Wait()
}

// EachLimited calls do for 0 to n-1, with at most limit calls at a time, and waits for all of them. The
// caller's goroutine makes some of the calls, so a single one needs no other.
func EachLimited(n, limit int, do func(i int)) {
	var taken atomic.Int64
	work := func() {
		for i := int(taken.Add(1)) - 1; i < n; i = int(taken.Add(1)) - 1 {
			do(i)
		}
	}
	var all sync.WaitGroup
	for range min(n, limit) - 1 {
		all.Go(work)
	}
	work()
	all.Wait()
}

// Until calls f and returns its error, or the cause of ctx if ctx ends first. In that case f
// continues to run, and the caller must not read what it writes.
func Until(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
