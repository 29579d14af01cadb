package wait

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachLimited(t *testing.T) {
	for items, rounds := range map[int]time.Duration{0: 0, 1: 1, 3: 1, 4: 2, 7: 3} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int64
			began := time.Now()
			EachLimited(items, 3, func(int) {
				time.Sleep(time.Second)
				calls.Add(1)
			})
			if took := time.Since(began); calls.Load() != int64(items) || took != rounds*time.Second {
				t.Errorf("%d items: %d calls in %v, want %d rounds of a second", items, calls.Load(), took, rounds)
			}
		})
	}
}
