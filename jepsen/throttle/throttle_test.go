package throttle

import (
	"testing"
	"time"
)

func TestTheTighterLimitDelaysRequests(t *testing.T) {
	for _, c := range []struct {
		name         string
		limits       Limits
		count, bytes int
		want         time.Duration // the delay of the last request
	}{
		{"no limits", Limits{}, 1000, 1 << 20, 0},
		{"within the burst", GP3(), 100, 4096, 500 * time.Microsecond},
		{"small requests", GP3(), 3000, 4096, 900500 * time.Microsecond},
		{"large requests", GP3(), 250, 1 << 20, 1900500 * time.Microsecond},
		{"several operations each", Limits{OperationsPerSecond: 10}, 5, MaxOperationBytes + 1, 900 * time.Millisecond},
	} {
		q, now := NewQueue(c.limits), time.Now()
		for _, idle := range []time.Duration{0, time.Hour} { // an idle volume saves no more than its burst
			var got time.Duration
			for range c.count {
				got = q.Add(now.Add(idle), c.bytes)
			}
			if (got - c.want).Abs() > 10*time.Microsecond {
				t.Errorf("%s, after %v: got %v, want %v", c.name, idle, got, c.want)
			}
		}
	}
}
