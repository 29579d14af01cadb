package backup

import (
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

// driftingShard is the shard of followerAt, whose clock runs fast or slow by a percentage from the moment 100,000 on.
type driftingShard struct {
	*follower
	t       *testing.T
	percent Moment
}

func forEachDrift(t *testing.T, test func(s *driftingShard)) {
	for name, percent := range map[string]Moment{"fast": 8, "slow": -8} {
		t.Run(name, func(t *testing.T) { test(&driftingShard{followerAt(), t, percent}) })
	}
}

func (s *driftingShard) timeAt(at Moment) uint64 {
	return uint64(1000 + (at-100_000)*(100+s.percent)/100)
}

func (s *driftingShard) answerCall(term, now uint64, sent, received Moment) {
	clocks := []wire.TermClock{{Shard: 1, Term: term, Now: now}, {Shard: sharding.Meta, Term: term, Now: now}}
	s.addClocks(&wire.TermClocks{Clocks: clocks, Sent: sent.Time(), Received: received.Time()})
}

// answerCalls reports the clock four times a second, as the shard's leader does.
func (s *driftingShard) answerCalls(from, to Moment) {
	for at := from; at <= to; at += 250 {
		s.answerCall(2, s.timeAt(at), at-1, at+1)
	}
}

// page returns a complete page, which was read quickly at a moment.
func (s *driftingShard) page(term, now uint64, at Moment) *wire.ChangePage {
	time := s.chain.Shards[0].Time
	return &wire.ChangePage{Term: term, Now: now, AfterTime: time, NextTime: time, Complete: true, Sent: (at - 1).Time(), Received: (at + 1).Time()}
}

// wantMoment adds a page with one change, and checks its moment.
func (s *driftingShard) wantMoment(page *wire.ChangePage, term, time uint64, want Moment) {
	s.t.Helper()
	const precision = 25 // the clock drifts by up to 20 ms between two readings
	page.NextTime = time
	s.addPage(0, page, []wire.ShardChange{{Term: term, Time: time}})
	if got := s.chain.Shards[0].Last; got < want-precision || got > want+precision || len(s.chain.Gaps) > 0 {
		s.t.Fatalf("got the moment %d and the gaps %v, want %d and none", got, s.chain.Gaps, want)
	}
}

func TestDriftDoesNotAddUpWhileTheFollowerKeepsUp(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		for at := Moment(100_100); at < 160_000; at += 100 {
			s.wantMoment(s.page(2, s.timeAt(at), at), 2, s.timeAt(at-50), at-50)
		}
	})
}

func TestCallsDateTheChangesOfAFollowerThatStaysBehind(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		const lag = 30_100
		s.answerCalls(100_250, 130_000)
		for at := Moment(130_250); at < 400_000; at += 250 {
			s.answerCalls(at, at)
			page := s.page(2, s.timeAt(at), at)
			page.Complete = false
			s.wantMoment(page, 2, s.timeAt(at-lag), at-lag)
		}
	})
}

func TestCallsDateTheChangesOfASlowPoll(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		s.answerCalls(100_250, 101_500)
		page := s.page(2, s.timeAt(101_500), 101_500)
		page.Sent = Moment(100_100).Time()
		s.wantMoment(page, 2, s.timeAt(101_200), 101_200)
	})
}

func TestCallsDateTheCatalogueChangesThatArePolledTwice(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		s.answerCalls(100_250, 125_000)
		change := &wire.ShardChange{Term: 2, Time: s.timeAt(103_100)}
		page := s.page(2, s.timeAt(125_000), 125_000)
		s.addPoll(&cataloguePoll{index: 5, state: stateOf(&client.Catalogue{}), page: page, later: []undoStep{{change: change}}})
		if got := s.boundsOf(change, &s.chain.Meta, page); got.earliest > 103_100 || got.latest < 103_100 || !got.isQuick() {
			s.t.Errorf("got %v, want close bounds around 103,100", got)
		}
	})
}

func TestASlowCallHidesNoDrift(t *testing.T) {
	s := &driftingShard{followerAt(), t, -8}
	s.answerCalls(100_250, 100_250)
	s.answerCall(2, s.timeAt(100_500), 100_499, 102_400)
	s.addPage(0, s.page(2, s.timeAt(122_000), 122_000), []wire.ShardChange{{Term: 2, Time: s.timeAt(101_000)}})
	if gaps := s.chain.Gaps; len(gaps) != 1 || !gaps[0].contains(101_000) {
		t.Errorf("got the gaps %v, want one around 101,000", gaps)
	}
}

func TestALaterJumpOfAClockSpoilsNoChange(t *testing.T) {
	s := &driftingShard{followerAt(), t, 0}
	s.answerCalls(100_250, 102_000)
	s.answerCall(2, s.timeAt(102_250), 107_249, 107_251) // the leader's machine has stood still
	s.wantMoment(s.page(4, 6000, 107_300), 2, s.timeAt(100_500), 100_500)

	s = &driftingShard{followerAt(), t, 0}
	s.answerCall(3, 2000, 102_999, 103_001)
	s.answerCall(3, 2250, 108_249, 108_251)
	s.wantMoment(s.page(4, 7000, 108_300), 3, 1900, 102_900)
}

func TestARestartedFollowerUsesTheNewestOffset(t *testing.T) {
	s := &driftingShard{followerAt(), t, 0}
	s.addPage(0, s.page(2, 2000, 105_000), nil) // the offset has grown by 4 s
	s.timing = newTiming(s.chain)
	s.wantMoment(s.page(2, 57_000, 160_000), 2, 27_000, 130_000)
}

// Restored volumes can repeat a term, with an earlier shard time.
func TestARollbackDiscardsLaterReadings(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		s.answerCalls(100_250, 110_000)
		s.addPage(0, s.page(2, 600, 200_000), nil)
		s.wantMoment(s.page(2, 1600, 201_000), 2, 1100, 200_500)
	})
}

func TestARollbackDiscardsLaterTerms(t *testing.T) {
	s := &driftingShard{followerAt(), t, 0}
	s.addPage(0, s.page(5, 9000, 110_000), nil)
	s.addPage(0, s.page(4, 5000, 600_000), nil)
	s.chain.Gaps = nil // that of the rollback
	s.wantMoment(s.page(5, 6000, 602_200), 5, 5900, 602_100)
}

func TestTheOffsetsOfAnUnreadShardAreBounded(t *testing.T) {
	forEachDrift(t, func(s *driftingShard) {
		s.answerCalls(100_250, 400_000)
		history := s.timing.clocks[1][2]
		if len(history) != maxStretches || history[maxStretches-1].first != s.timeAt(400_000) {
			s.t.Errorf("got %d stretches up to %v, want %d up to the last call", len(history), history[len(history)-1], maxStretches)
		}
	})
}

// The process has missed a term. Wrong clocks may have advanced its shard time by more than the outage before it.
func TestAMissedTermLiesBetweenItsNeighbours(t *testing.T) {
	for name, jump := range map[string]Moment{"an outage was not counted": -60_000, "it was counted": 0, "it was overstated": 3_600_000} {
		t.Run(name, func(t *testing.T) {
			const changed, read = 200_000, 201_000
			s := &driftingShard{followerAt(), t, 0}
			page := s.page(4, s.timeAt(read+jump), read)
			s.addPageClock(&s.chain.Shards[0], page)
			got := s.boundsOf(&wire.ShardChange{Term: 3, Time: s.timeAt(changed + jump)}, &s.chain.Shards[0], page)
			if got.earliest > changed || got.latest < changed || jump == 0 && got.latest-got.earliest > 100 {
				t.Errorf("got the bounds %v for a change at %d", got, changed)
			}
		})
	}
}
