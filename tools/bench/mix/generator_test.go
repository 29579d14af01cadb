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
