package mix

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestAStallDelaysNoArrivalAndWrongReadsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Second)
		stalledAndEmpty := func(context.Context, string, []kv.Pair, time.Duration) (int, error) {
			time.Sleep(time.Until(end))
			return 0, nil
		}
		g := New(Shape{Ops: Ops{"get": 1}, Batch: 1, Callers: 1, Every: 100 * time.Millisecond}, stalledAndEmpty)
		r := g.Measure(t.Context(), 950*time.Millisecond)
		if r.Errors != 10 || r.Keys != 0 || r.P50 != 600 || r.P99 != 1000 {
			t.Errorf("got %+v, want 10 failed calls of 100 to 1000 ms", r)
		}
	})
}

func TestARunLastsUntilItsRateIsSteady(t *testing.T) {
	for _, c := range []struct {
		name                    string
		slowsAt, longest, lasts time.Duration
		rate                    float64
		steady                  bool
	}{
		{"constant", time.Hour, 3 * time.Minute, time.Minute, 100, true},
		{"slows down", 45 * time.Second, 3 * time.Minute, 75 * time.Second, 50, true},
		{"reaches the limit", 45 * time.Second, time.Minute, time.Minute, 75, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				store := func(context.Context, string, []kv.Pair, time.Duration) (int, error) {
					if time.Since(start) >= c.slowsAt {
						time.Sleep(10 * time.Millisecond)
					}
					time.Sleep(10 * time.Millisecond)
					return 0, nil
				}
				g := New(Shape{Ops: Ops{"set": 1}, Batch: 1, Callers: 1}, store)
				r, steady := g.MeasureSteady(t.Context(), time.Minute, c.longest)
				if int(r.Seconds) != int(c.lasts.Seconds()) || r.KeysPerSec != c.rate || steady != c.steady {
					t.Errorf("got %+v and steady %v, want %v keys/s after %v and steady %v", r, steady, c.rate, c.lasts, c.steady)
				}
			})
		})
	}
}
