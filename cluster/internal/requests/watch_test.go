package requests

import (
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// A watch that begins now does not report writes that were acknowledged earlier.
func TestWatchesBeginAfterAcknowledgedWrites(t *testing.T) {
	s, r := serving(t, nil)
	begin := func() wire.WatchedPart {
		q := wire.WatchRequest{Bucket: 1, Wait: time.Minute, Most: 1 << 10, Parts: []wire.WatchPart{{Shard: 1, After: wire.FromNow}}}
		b, err := s.Serve(t.Context(), wire.MethodWatch, q.Append(nil))
		testkit.Must(t, err)
		parts, err := wire.DecodeWatchAnswer(b)
		testkit.Must(t, err)
		return parts[0]
	}
	ask(t, s, set(kv.Pair{Key: "a"}))
	if got := begin(); got.Status != wire.StatusServed || got.Next != r.index {
		t.Errorf("the leader: got %+v, want position %d", got, r.index)
	}

	r.unconfirmed = peer.ErrNotLeader
	if got := begin(); got.Status != wire.StatusNotLeader {
		t.Errorf("a deposed leader: got %+v, want that it does not lead", got)
	}

	r.unconfirmed = peer.ErrUnconfirmed
	if got := begin(); got.Status != wire.StatusRefused || got.Code != kv.CodeUnavailable {
		t.Errorf("a leader without a majority: got %+v, want that it is unavailable", got)
	}

	r.unconfirmed = nil
	r.index++ // committed, but not applied
	if got := begin(); got.Status != wire.StatusServed || got.Next != r.index {
		t.Errorf("a leader that lags: got %+v, want position %d", got, r.index)
	}
}

// watchAt serves a watch of one position without waiting for events.
func watchAt(t *testing.T, s *Server, after, shardTime uint64, timed bool) wire.WatchedPart {
	t.Helper()
	q := wire.WatchRequest{Bucket: 1, Most: 1 << 10, Timed: timed, Parts: []wire.WatchPart{{Shard: 1, After: after, Time: shardTime}}}
	b, err := s.Serve(t.Context(), wire.MethodWatch, q.Append(nil))
	testkit.Must(t, err)
	parts, err := wire.DecodeWatchAnswer(b)
	testkit.Must(t, err)
	return parts[0]
}

// setAt applies a write at a shard time.
func (r *fakeReplica) setAt(shardTime uint64) {
	r.index++
	r.data.Apply([]fsm.Entry{{Index: r.index, Term: 1, Time: shardTime, Command: set(kv.Pair{Key: "a"}).Parts[0].Commands[0]}})
}

func TestOnlyPositionsOfAnotherHistoryAreGone(t *testing.T) {
	s, r := serving(t, nil)
	r.setAt(20)
	r.setAt(30)
	r.index++ // entry 4 is committed, but not applied
	for _, c := range []struct {
		name        string
		after, time uint64
		unconfirmed error
		status      wire.Status
		gone        bool
		nextTime    uint64
	}{
		{"the same history", 2, 20, nil, wire.StatusServed, false, 30},
		{"an old token", 2, 0, nil, wire.StatusServed, false, 30},
		{"another history", 2, 21, nil, wire.StatusServed, true, 0},
		{"a leader that lags", 4, 40, nil, wire.StatusServed, false, 40},
		{"beyond the log", 5, 0, nil, wire.StatusServed, true, 0},
		{"a deposed leader", 5, 50, peer.ErrNotLeader, wire.StatusNotLeader, false, 0},
		{"a leader without a majority", 5, 50, peer.ErrUnconfirmed, wire.StatusRefused, false, 0},
	} {
		r.unconfirmed = c.unconfirmed
		if got := watchAt(t, s, c.after, c.time, true); got.Status != c.status || got.Gone != c.gone || got.NextTime != c.nextTime {
			t.Errorf("got %+v, want %+v", got, c)
		}
	}
}

func TestAPositionIsCheckedOnceItIsApplied(t *testing.T) {
	_, r := serving(t, nil)
	p := watchPart{r: r, watch: fsm.Watch{Bucket: 1, After: 2, Time: 21, MaxBytes: 1}}
	p.subscribe(func(bool) {})
	r.setAt(20)
	p.end(&watchAnswer{})
	if !p.answer.Gone {
		t.Errorf("got %+v, want that the events are gone", p.answer)
	}
}

func TestTimesAreSentOnlyOnRequest(t *testing.T) {
	s, r := serving(t, nil)
	r.setAt(20)
	if got := watchAt(t, s, 1, 0, false); got.NextTime != 0 {
		t.Errorf("got %+v, want no time", got)
	}
}
