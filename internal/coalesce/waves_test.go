package coalesce

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	runTime     = 2 * time.Millisecond
	maxWaveWait = 5 * time.Millisecond
)

// recorder has waves whose runs take runTime. Those with the key "stuck" last until their context ends.
type recorder struct {
	Waves[string, *error]
	mu    sync.Mutex
	sizes []int // sizes of the runs with the key "a"
}

func newRecorder(few int) *recorder {
	r := new(recorder)
	r.Few, r.MaxWait = few, maxWaveWait
	r.Run = func(ctx context.Context, key string, in []*error) {
		if key == "a" {
			r.mu.Lock()
			r.sizes = append(r.sizes, len(in))
			r.mu.Unlock()
		}
		if key == "stuck" {
			<-ctx.Done()
		} else {
			time.Sleep(runTime)
		}
		for _, result := range in {
			*result = context.Cause(ctx)
		}
	}
	return r
}

// call makes a call with a part for each key.
func (r *recorder) call(ctx context.Context, keys ...string) (alone bool, err error) {
	results := make([]error, len(keys))
	r.Do(ctx, func() { alone = true; time.Sleep(runTime) }, func() (parts []Part[string, *error]) {
		for i, key := range keys {
			parts = append(parts, Part[string, *error]{key, &results[i]})
		}
		return parts
	})
	return alone, errors.Join(results...)
}

// load is a number of callers, each of which makes calls one after another.
type load struct{ callers, callsEach int }

// loop runs a load, and returns how many calls ran alone.
func (r *recorder) loop(t *testing.T, l load) (alone int) {
	var all sync.WaitGroup
	for range l.callers {
		all.Go(func() {
			for range l.callsEach {
				began := time.Now()
				single, err := r.call(t.Context(), "a", "b")
				if took := time.Since(began); err != nil || took > maxWaveWait+runTime {
					t.Errorf("a call took %v: %v", took, err)
				}
				r.mu.Lock()
				if single {
					alone++
				}
				r.mu.Unlock()
			}
		})
	}
	all.Wait()
	return alone
}

func TestManyCallersFallIntoStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(3)
		if alone := r.loop(t, load{callers: 3, callsEach: 10}); alone != 30 {
			t.Errorf("%d of 30 calls of few callers ran alone", alone)
		}
		r.loop(t, load{callers: 40, callsEach: 10})
		if middle := r.sizes[3:8]; slices.Min(middle) < 30 {
			t.Errorf("runs of %v calls, want most of the 40 callers in each", r.sizes)
		}
		if alone := r.loop(t, load{callers: 1, callsEach: 10}); alone < 9 {
			t.Errorf("%d of 10 calls ran alone after the others had stopped", alone)
		}
	})
}

func TestAStuckKeyHoldsUpOnlyItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(0)
		ctx, cancel := context.WithCancel(t.Context())
		var stuck sync.WaitGroup
		stuck.Go(func() {
			for range 50 {
				stuck.Go(func() { _, _ = r.call(ctx, "a", "stuck") })
				time.Sleep(time.Millisecond)
			}
		})
		r.loop(t, load{callers: 10, callsEach: 20})
		cancel()
		stuck.Wait()
	})
}

func TestAWaveEndsWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(0)
		var all sync.WaitGroup
		all.Go(func() { _, _ = r.call(t.Context(), "a") }) // so that the others share the next wave
		synctest.Wait()
		began := time.Now()
		for _, timeout := range []time.Duration{time.Microsecond, time.Second} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if _, err := r.call(ctx, "stuck"); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
					t.Errorf("%v after %v, want the end of the last caller's time", err, time.Since(began))
				}
			})
		}
		all.Wait()
	})
}

func TestACallerThatGaveUpDoesNotFailLaterOnes(t *testing.T) {
	for _, joined := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRecorder(0)
			var all sync.WaitGroup
			all.Go(func() { _, _ = r.call(t.Context(), "a") }) // so that the others wait
			synctest.Wait()
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			all.Go(func() {
				if _, err := r.call(ended, "a"); (err == nil) != joined {
					t.Errorf("joined by another caller: %v; the run ended with %v", joined, err)
				}
			})
			synctest.Wait()
			if joined {
				if _, err := r.call(t.Context(), "a"); err != nil {
					t.Error(err)
				}
			}
			all.Wait()
		})
	}
}
