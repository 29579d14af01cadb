package coordinator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestRefusedPositionIsNotTheFirst: n2, which has saved the position of a watch, was restarted and
// lacks the newest map, so it refuses to tell the position. n1 must not take the refusal for position 0.
func TestRefusedPositionIsNotTheFirst(t *testing.T) {
	l := newSplitLogs(t, clusterSize{nodes: 2, shards: 1, replicas: 2})
	for range 3 {
		l.set("key")
	}
	parent, middle := l.m.Widest()
	m, err := l.m.WithReserved(parent, middle)
	testkit.Must(t, err)
	l.index[parent]++
	m, err = m.WithPublished(parent, l.index[parent])
	testkit.Must(t, err)
	l.m, l.index[2] = m, l.index[parent]
	l.nodes["n1"].UseMap(m)

	savedByN2 := 0b10<<62 | sharding.HashString(0, "n2")>>42<<40 // see watch/saved.go
	q := &wire.WatchRequest{Bucket: testBucket, Most: 1 << 20, Shards: 2, Parts: []wire.WatchPart{{Shard: 1, After: savedByN2 | 5}}}
	b, err := l.nodes["n1"].ServeWatch(t.Context(), q)
	testkit.Must(t, err)
	parts, err := wire.DecodeWatchAnswer(b)
	testkit.Must(t, err)
	if a := parts[0]; len(a.Events) > 0 {
		t.Errorf("%d old events are repeated, want that the position is gone or unavailable: %+v", len(a.Events), a)
	}
}

// TestTokenOfASplitInProgress: n1 serves the child of a split that the map does not have yet (UseChild). A watch through
// n1 gets a token with the child. n2 must not refuse this token for good.
func TestTokenOfASplitInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSplitLogs(t, clusterSize{nodes: 2, shards: 2, replicas: 2})
		l.set("key")
		parent, middle := l.m.Widest()
		reserved, err := l.m.WithReserved(parent, middle)
		testkit.Must(t, err)
		l.m = reserved
		for _, n := range l.nodes {
			n.UseMap(reserved)
		}
		l.nodes["n1"].UseChild(reserved, 1)
		w, err := l.nodes["n1"].Watch(t.Context(), watch.Options{Bucket: testBucket})
		testkit.Must(t, err)
		token := w.Token()
		w.Close()
		w, err = l.nodes["n2"].Watch(t.Context(), watch.Options{Bucket: testBucket, Token: token})
		if err != nil && !route.Passes(err) {
			t.Errorf("%v (code %d): want an error that passes", err, kv.CodeOf(err))
		}
		if err == nil {
			w.Close()
		}
		time.Sleep(time.Minute)
	})
}

// n2 runs 1.5.0, and has saved the positions of a lane's two shards.
func TestASavedPositionIsResolvedByItsNode(t *testing.T) {
	l := newSplitLogs(t, clusterSize{nodes: 2, shards: 1, replicas: 2})
	l.split(t)
	want := []wire.WatchedPart{{Shard: 1, Next: 7}, {Shard: 2, Next: 9}}
	n1, err := New(Config{Self: "n1", Call: func(_ context.Context, node sharding.NodeID, _ byte, _ []byte) ([]byte, error) {
		if node != "n2" {
			t.Errorf("%s was asked, want n2", node)
		}
		return wire.AppendWatchAnswer(nil, want), nil
	}})
	testkit.Must(t, err)
	n1.UseMap(l.m)
	saved := 0b10<<62 | sharding.HashString(0, "n2")>>42<<40 | 5
	q := &wire.WatchRequest{Bucket: testBucket, Shards: 2, Parts: []wire.WatchPart{{Shard: 1, After: saved}}}
	got, err := n1.ServeWatch(t.Context(), q)
	if !n1.Coordinates(q) || err != nil || string(got) != string(wire.AppendWatchAnswer(nil, want)) {
		t.Errorf("got %x, %v, want the positions %+v", got, err, want)
	}
}
