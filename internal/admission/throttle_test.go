package admission

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottleFollowsRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		// roundTrip offers 64 parts at once, and returns how many were admitted.
		roundTrip := func(busy bool) (admitted int) {
			time.Sleep(time.Millisecond)
			var tickets [64]Ticket
			for ; admitted < 64 && throttle.Admits(1, Large); admitted++ {
				tickets[admitted] = Ticket{Shard: 1, Class: Large, Bytes: 1 << 20, Began: time.Now()}
				throttle.Open(&tickets[admitted])
			}
			if !throttle.Admits(1, Small) || !throttle.Admits(2, Large) {
				t.Error("the limit applies to another class or shard")
			}
			for i := range admitted {
				if busy {
					throttle.Refused(&tickets[i])
				}
				throttle.Close(&tickets[i], !busy)
			}
			return admitted
		}
		for i, step := range []struct {
			busy bool
			want int
		}{{true, 64}, {true, 64}, {false, 32}, {true, 34}, {false, 17}} {
			if got := roundTrip(step.busy); got != step.want || !throttle.Active() {
				t.Errorf("round trip %d: %d parts were admitted, want %d", i, got, step.want)
			}
		}
		time.Sleep(limitLasts)
		if throttle.Active() || roundTrip(false) != 64 {
			t.Error("an unused limit has not lapsed")
		}
	})
}
