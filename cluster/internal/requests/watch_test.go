package requests

import (
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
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
