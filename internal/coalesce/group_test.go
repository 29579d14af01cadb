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

// echo runs calls, each in a second, and returns their input and the number of other calls in the
// run.
type echo struct {
	mu   sync.Mutex
	runs [][]int
}

func (e *echo) run(ctx context.Context, _ string, in []int, own bool) ([]int, error) {
	e.mu.Lock()
	e.runs = append(e.runs, slices.Clone(in))
	e.mu.Unlock()
	if own != (len(in) == 1 && in[0] < 10) { // in these tests, calls with small numbers run alone
		return nil, errors.New("own is wrong")
	}
	select {
	case <-time.After(time.Second):
		return in, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func TestCallsShareRuns(t *testing.T) {
	for _, c := range []struct {
		name    string
		full    int
		maxWait time.Duration
		runs    [][]int
		took    time.Duration
	}{
		{"those that wait go together", 100, 0, [][]int{{0}, {1}, {10, 11, 12, 13}}, 2 * time.Second},
		{"a full group leaves at once", 2, 0, [][]int{{0}, {1}, {10, 11}, {12, 13}}, time.Second},
		{"the wait ends", 100, time.Second / 2, [][]int{{0}, {1}, {10, 11, 12, 13}}, 3 * time.Second / 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var e echo
				g := Group[string, int, int]{Run: e.run, AtOnce: 2, Full: c.full}
				if c.maxWait > 0 {
					g.MaxWait = func(string, int) time.Duration { return c.maxWait }
				}
				began := time.Now()
				var all sync.WaitGroup
				for _, in := range []int{0, 1, 10, 11, 12, 13} {
					all.Go(func() {
						if out, err := g.Do(t.Context(), "key", in, 1); out != in || err != nil {
							t.Errorf("%d got %d, %v", in, out, err)
						}
					})
					synctest.Wait()
				}
				all.Wait()
				if took := time.Since(began); took != c.took || !slices.EqualFunc(e.runs, c.runs, slices.Equal) {
					t.Errorf("runs %v in %v, want %v in %v", e.runs, took, c.runs, c.took)
				}
				if len(g.queues) > 0 {
					t.Errorf("%d queues are left", len(g.queues))
				}
			})
		})
	}
}

// TestCallersLeave: the other callers get their results, and a run for which no caller waits ends.
func TestCallersLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e echo
		g := Group[string, int, int]{Run: e.run, AtOnce: 1, Full: 100}
		var all sync.WaitGroup
		do := func(in int, timeout time.Duration, want error) {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if _, err := g.Do(ctx, "key", in, 1); !errors.Is(err, want) {
					t.Errorf("%d got %v, want %v", in, err, want)
				}
			})
			synctest.Wait()
		}
		do(0, time.Minute, nil)
		do(10, time.Second/2, ErrNotRun)
		do(11, 3*time.Second/2, ErrLeft)
		do(12, time.Minute, nil)
		all.Wait()
		do(1, time.Minute, nil)
		do(13, 3*time.Second/2, ErrLeft)
		all.Wait()
		began := time.Now()
		synctest.Wait()
		if took := time.Since(began); took != 0 || len(g.queues) > 0 {
			t.Errorf("a run goes on for %v after its callers, %d queues are left", took, len(g.queues))
		}
		if want := [][]int{{0}, {11, 12}, {1}, {13}}; !slices.EqualFunc(e.runs, want, slices.Equal) {
			t.Errorf("runs %v, want %v", e.runs, want)
		}
	})
}

// TestKeysAreApart: a hanging run delays only calls with its own key.
func TestKeysAreApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Group[string, int, int]{AtOnce: 1, Full: 100, Run: func(ctx context.Context, key string, in []int, _ bool) ([]int, error) {
			if key == "hangs" {
				<-ctx.Done()
			}
			return in, ctx.Err()
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var all sync.WaitGroup
		all.Go(func() { _, _ = g.Do(ctx, "hangs", 1, 1) })
		synctest.Wait()
		began := time.Now()
		if _, err := g.Do(ctx, "answers", 2, 1); err != nil || time.Since(began) > 0 {
			t.Errorf("another key: %v after %v", err, time.Since(began))
		}
		cancel()
		all.Wait()
	})
}

// TestCallsKeepTheirOrder: a gateway needs this if its connections set one key each. The pairs that
// arrive while a batch is being written become the next batch.
func TestCallsKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batches [][]string
		sets := Group[uint32, string, struct{}]{AtOnce: 1, Run: func(_ context.Context, _ uint32, keys []string, _ bool) ([]struct{}, error) {
			batches = append(batches, keys) // without a lock, since runs follow one another
			time.Sleep(time.Second)
			return make([]struct{}, len(keys)), nil
		}}
		var connections sync.WaitGroup
		for _, key := range []string{"a", "b", "c", "d", "e"} {
			connections.Go(func() {
				if _, err := sets.Do(t.Context(), 1, key, len(key)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
			time.Sleep(400 * time.Millisecond)
		}
		connections.Wait()
		if want := [][]string{{"a"}, {"b", "c"}, {"d", "e"}}; !slices.EqualFunc(batches, want, slices.Equal) {
			t.Errorf("got batches %q, want %q", batches, want)
		}
	})
}
