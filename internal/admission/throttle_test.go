package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/sharding"
)

// beginWrites returns the tickets of n new writes to a shard.
func beginWrites(th *Throttle, shard sharding.Shard, n int) []Ticket {
	tickets := make([]Ticket, n)
	for i := range tickets {
		tickets[i] = Ticket{Shard: shard, Bytes: 8 << 10, Began: time.Now()}
		th.Begin(tickets[i : i+1])
	}
	return tickets
}

func TestAPeakExpires(t *testing.T) {
	for _, writesBetween := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			th := new(Throttle)
			th.End(beginWrites(th, 1, 20_000))
			for range 2 {
				time.Sleep(peakPeriod)
				th.End(beginWrites(th, 1, writesBetween))
			}
			beginWrites(th, 1, 600)
			time.Sleep(2 * maxDelay)
			beginWrites(th, 1, 40)
			if th.Admits(1, 0, Small, true) {
				t.Error("an old burst lets the backlog grow")
			}
		})
	}
}

func TestAFlowCountsItsOwnWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := new(Throttle)
		beginWrites(th, 1, 600)
		time.Sleep(2 * maxDelay)
		beginWrites(th, 2, 40)
		if !th.Admits(1, 0, Small, true) {
			t.Error("writes to another shard count")
		}
		for range 40 {
			th.Close(&beginWrites(th, 1, 1)[0]) // the write is still unfinished
		}
		for refused := range int64(1000) {
			if th.Admits(1, 0, Small, true) || th.Admits(1, 0, Small, false) {
				t.Fatal("a write is admitted beyond the limit")
			}
			s := th.lock(1)
			got := s.flows[Small].limit
			s.mu.Unlock()
			if want := max(600+600/headroomShare-refused-1, backlogWrites); got != want {
				t.Fatalf("got a limit of %d, want %d", got, want)
			}
		}
	})
}

func TestABacklogRefusesOnlyItsBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := new(Throttle)
		beginWrites(th, 1, 600)
		time.Sleep(2 * maxDelay)
		beginWrites(th, 1, 40)
		if own, other := th.Admits(1, 0, Small, true), th.Admits(1, 7, Small, true); own || !other {
			t.Errorf("the backlog's bucket is admitted: %v; another one: %v", own, other)
		}
	})
}
