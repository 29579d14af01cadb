package coordinator

import (
	"context"
	"fmt"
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

// TestRefusedPositionIsNotTheFirst: n2, which has saved the position of a released client's watch, was restarted and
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

	savedByN2 := 0b10<<62 | sharding.HashString(0, "n2")>>42<<40 // see watch/lanes.go
	q := &wire.WatchRequest{Bucket: testBucket, Most: 1 << 20, Parts: []wire.WatchPart{{Shard: 1, After: savedByN2 | 5}}}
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

// TestWatchSurvivesAView: a client sent a request by a map without splits, and gets the whole map of a split before the
// answer. The answer has a view of a still newer map, which must not replace the whole one.
func TestWatchSurvivesAView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSplitLogs(t, clusterSize{nodes: 3, shards: 2, replicas: 2})
		c, err := New(Config{Call: l.call, FetchMap: func(ctx context.Context, epoch uint64) (*sharding.Map, error) {
			time.Sleep(50 * time.Millisecond) // a round trip
			return l.fetch(ctx, epoch)
		}})
		testkit.Must(t, err)
		l.split(t)
		c.UseMap(l.m)
		w, err := c.Watch(t.Context(), watch.Options{Bucket: testBucket})
		testkit.Must(t, err)
		testkit.Must(t, w.Begin(t.Context()))

		l.mu.Lock()
		next := *l.m // any later change of the map
		next.Epoch++
		l.m = &next
		l.mu.Unlock()
		for _, n := range l.nodes {
			n.UseMap(&next)
		}
		c.UseMap(next.View()) // the late answer
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range 20 {
			l.set(fmt.Sprint("key ", i))
			if _, gone, err := w.Next(ctx); gone || err != nil {
				t.Errorf("gone: %v, %v", gone, err)
				break
			}
		}
		w.Close()
		time.Sleep(time.Minute)
	})
}
