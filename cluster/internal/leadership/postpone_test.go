package leadership

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAPostponementEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(Balancer).Init(Config{})
		for range 2 { // a later move of the same shard waits as long
			began := time.Now()
			for b.postponed.extend(1) && time.Since(began) < 2*time.Hour {
				time.Sleep(time.Second)
			}
			if took := time.Since(began); took != time.Hour {
				t.Errorf("the move has waited %v, want an hour", took)
			}
			time.Sleep(10 * time.Minute)
		}
	})
}
