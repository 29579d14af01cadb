package backup

import (
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

// driftingShard is the shard of followerAt, whose clock runs fast or slow by a percentage from the moment 100,000 on.
type driftingShard struct {
	*follower
	percent Moment
}

func (s driftingShard) timeAt(at Moment) uint64 {
	return uint64(1000 + (at-100_000)*(100+s.percent)/100)
}

// answerCall reports the shard's clock, as its leader does four times a second.
func (s driftingShard) answerCall(at Moment) {
	clocks := []wire.TermClock{{Shard: 1, Term: 2, Now: s.timeAt(at)}}
	s.addClocks(&wire.TermClocks{Clocks: clocks, Sent: (at - 1).Time(), Received: (at + 1).Time()})
}

// answerPoll adds a page with one write, and checks the write's moment.
func (s driftingShard) answerPoll(t *testing.T, written, sent, received Moment, complete bool) {
	t.Helper()
	p := &s.chain.Shards[0]
	s.addPage(0, &wire.ChangePage{
		Term: 2, Now: s.timeAt(received), AfterTime: p.Time, NextTime: s.timeAt(written), Complete: complete,
		Sent: sent.Time(), Received: received.Time(),
	}, []wire.ShardChange{{Term: 2, Time: s.timeAt(written)}})
	const precision = 25 // the clock drifts by up to 20 ms between two readings
	if p.Last < written-precision || p.Last > written+precision || len(s.chain.Gaps) > 0 {
		t.Fatalf("%d %%: a write at %d has the moment %d, with the gaps %v", s.percent, written, p.Last, s.chain.Gaps)
	}
}

func TestDriftDoesNotAddUpWhileTheFollowerKeepsUp(t *testing.T) {
	for _, percent := range []Moment{8, -8} {
		s := driftingShard{followerAt(), percent}
		for at := Moment(100_100); at < 160_000; at += 100 {
			s.answerPoll(t, at-50, at-1, at, true)
		}
		if n := len(s.timing.clocks[1][2]); n > 25 {
			t.Errorf("%d %%: %d readings are kept, want only those of the last seconds", percent, n)
		}
	}
}

func TestCallsDateTheChangesThatAreReadLate(t *testing.T) {
	for _, percent := range []Moment{8, -8} {
		s := driftingShard{followerAt(), percent}
		for at := Moment(100_250); at <= 130_000; at += 250 {
			s.answerCall(at)
		}
		for written := Moment(100_100); written < 129_000; written += 700 {
			s.answerPoll(t, written, 130_000, 130_001, false)
		}
	}
}

func TestCallsDateTheChangesOfASlowPoll(t *testing.T) {
	for _, percent := range []Moment{8, -8} {
		s := driftingShard{followerAt(), percent}
		for at := Moment(100_250); at <= 101_500; at += 250 {
			s.answerCall(at)
		}
		s.answerPoll(t, 101_200, 100_100, 101_500, true)
	}
}

func TestTheReadingsOfAnUnreadShardAreBounded(t *testing.T) {
	s := driftingShard{followerAt(), 8}
	for i := range Moment(2 * maxReadings) {
		s.answerCall(100_250 + 250*i)
	}
	if n := len(s.timing.clocks[1][2]); n != maxReadings {
		t.Errorf("%d readings are kept, want %d", n, maxReadings)
	}
}

// Restored volumes can repeat a term, with an earlier shard time.
func TestARollbackReplacesLaterReadings(t *testing.T) {
	s := driftingShard{followerAt(), 8}
	for at := Moment(100_250); at <= 110_000; at += 250 {
		s.answerCall(at)
	}
	page := &wire.ChangePage{Term: 2, Now: 600, AfterTime: 500, NextTime: 500, Complete: true}
	page.Sent, page.Received = Moment(200_000).Time(), Moment(200_001).Time()
	s.addPage(0, page, nil)
	page.Now, page.Sent, page.Received = 1600, Moment(201_000).Time(), Moment(201_001).Time()
	s.addPage(0, page, []wire.ShardChange{{Term: 2, Time: 1100}})
	if got := s.chain.Shards[0].Last; got != 200_500 {
		t.Errorf("got the moment %d, want 200,500", got)
	}
}
