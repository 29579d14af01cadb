package coordinator

import (
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

func TestAnOpenCallBoundsTheResultsOfItsSession(t *testing.T) {
	sessions := newSessions(nil)
	s, oldest, large := sessions.choose(), new(writeCall), &writeCall{resultCount: maxOpenResults}
	s.enter(oldest, 1)
	s.enter(large, 1)
	s.finish(large)
	if s.enter(&writeCall{resultCount: 1}, 1) == nil || sessions.choose() == s {
		t.Fatal("the session takes more results, although none is acknowledged")
	}
	s.finish(oldest)
	if s.enter(&writeCall{resultCount: 1}, 1) != nil {
		t.Error("the session takes no results, although all are acknowledged")
	}
}

func TestReroutingJoinsTheResultsOfKeys(t *testing.T) {
	var lane laneResult
	lane.add(&wire.Result{Outcome: kv.OutcomeApplied, Detail: "\x02"})
	lane.add(&wire.Result{Outcome: kv.OutcomeApplied, Detail: "\x06"})
	if got := lane.result().Detail; got != "\x02\x06" {
		t.Errorf("got %x, want the results of both shards", got)
	}
}
