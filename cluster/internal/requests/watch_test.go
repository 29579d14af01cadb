package requests

import (
	"context"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// A watch that begins now does not report writes that were acknowledged earlier.
func TestWatchesBeginAfterAcknowledgedWrites(t *testing.T) {
	s, r := serving(t, nil)
	begin := func(ctx context.Context) wire.WatchedPart {
		q := wire.WatchRequest{Bucket: 1, Wait: time.Minute, Most: 1 << 10, Parts: []wire.WatchPart{{Shard: 1, After: wire.FromNow}}}
		b, err := s.Serve(ctx, wire.MethodWatch, q.Append(nil))
		must(t, err)
		parts, err := wire.DecodeWatchAnswer(b)
		must(t, err)
		return parts[0]
	}
	ask(t, s, set(kv.Pair{Key: "a"}))
	if got := begin(t.Context()); got.Status != wire.StatusServed || got.Next != r.index {
		t.Errorf("the leader: got %+v, want position %d", got, r.index)
	}

	r.unconfirmed = peer.ErrNotLeader
	if got := begin(t.Context()); got.Status != wire.StatusNotLeader {
		t.Errorf("a deposed leader: got %+v, want that it does not lead", got)
	}

	r.unconfirmed = nil
	r.index++ // committed, but not applied
	ctx, done := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer done()
	if got := begin(ctx); got.Status != wire.StatusRefused || got.Code != kv.CodeUnavailable {
		t.Errorf("a leader that lags: got %+v, want that it is unavailable", got)
	}
}
