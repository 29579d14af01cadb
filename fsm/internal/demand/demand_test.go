package demand

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/fsm/valuecache"
)

func wantOrder(t *testing.T, tracker *Tracker, when string, want ...uint64) {
	t.Helper()
	if got := tracker.Rank().Order; !slices.Equal(got, want) {
		t.Errorf("%s: got the buckets %v, want %v", when, got, want)
	}
}

func TestOnlyATinyShareOfReadsIsIgnored(t *testing.T) {
	var tracker Tracker
	tracker.Note(1, 100_000)
	tracker.Note(2, 10)
	wantOrder(t, &tracker, "beside a probe", 1)
	tracker.Note(3, readKeys)
	wantOrder(t, &tracker, "beside a light service", 1, 3)
	for bucket := range uint64(1000) {
		tracker.Note(10+bucket, 20)
	}
	if got := len(tracker.Rank().Order); got < 970 {
		t.Errorf("%d buckets count as read, although 1,000 quiet ones have a sixth of all reads", got)
	}
}

func TestRanksAgeOnlyWhileOthersAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		tracker.Note(1, agingKeys)
		for range 100 {
			time.Sleep(agingTime)
			wantOrder(t, &tracker, "while idle", 1)
		}
		for round := range 20 {
			time.Sleep(agingTime)
			if !tracker.Note(2, agingKeys) {
				t.Fatal("no review was requested")
			}
			tracker.Rank()
			if round == 3 {
				wantOrder(t, &tracker, "soon after the reads have moved", 2, 1)
			}
		}
		wantOrder(t, &tracker, "long after the reads have moved", 2)
		if len(tracker.buckets) != 1 {
			t.Errorf("%d buckets are remembered, want 1", len(tracker.buckets))
		}
	})
}

func TestReportsAreNotPassedOn(t *testing.T) {
	var leader, follower Tracker
	leader.Note(1, 100)
	report := leader.Report()
	if !maps.Equal(report, map[uint64]int64{1: 100}) || !follower.Merge(report) {
		t.Fatalf("the report %v has caused no review", report)
	}
	wantOrder(t, &follower, "on the follower", 1)
	if n := len(leader.Report()) + len(follower.Report()); n > 0 {
		t.Errorf("%d buckets are reported again", n)
	}
}

func TestOnlyTheReplacementOfAReadBucketIsExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		tracker.Note(1, 100)
		if tracker.Expect(4, 3) || !tracker.Expect(2, 1) {
			t.Fatal("the wrong bucket is expected")
		}
		if got, want := tracker.Rank().Ranks, (valuecache.Ranks{1: valuecache.Read, 2: valuecache.Expected}); !maps.Equal(got, want) {
			t.Errorf("got the ranks %v, want %v", got, want)
		}
		time.Sleep(expectedFor + time.Second)
		wantOrder(t, &tracker, "without a switch", 1)
	})
}
