package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// watchNow returns the answer to a watch, and updates q's parts to resume after it.
func watchNow(t *testing.T, n *Node, q *wire.WatchRequest) (events []kv.Event, size int) {
	t.Helper()
	b, err := n.requests.Serve(t.Context(), wire.MethodWatch, q.Append(nil))
	testkit.Must(t, err)
	parts, err := wire.DecodeWatchAnswer(b)
	testkit.Must(t, err)
	for _, p := range parts {
		if p.Status != wire.StatusServed || p.Gone {
			t.Fatalf("shard %d: status %d, %s, gone: %v", p.Shard, p.Status, p.Detail, p.Gone)
		}
		events = append(events, p.Events...)
		i := slices.IndexFunc(q.Parts, func(asked wire.WatchPart) bool { return asked.Shard == p.Shard })
		q.Parts = append(slices.Delete(q.Parts, i, i+1), wire.WatchPart{Shard: p.Shard, After: p.Next}) // as a watcher does
	}
	return events, len(b)
}

// TestWatchLargeValues: a watcher resumes after more large values than fit into one answer. It gets
// all of them, and those of each key in order.
func TestWatchLargeValues(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.EventBytes = MinCacheBytes })
		c.Start(0)
		cl := c.Client(c.ClientConfig())
		testkit.Must(t, cl.CreateBucketWith(t.Context(), "files", kv.BucketOptions{HashTags: true}))
		b, err := cl.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		id, err := c.Nodes[0].Coordinator().OpenBucket(t.Context(), "files")
		testkit.Must(t, err)
		first := func() string {
			for e, err := range b.Watch(t.Context(), client.WatchOptions{Present: true}) {
				testkit.Must(t, err)
				if e.Kind == kv.EventReady {
					return e.Token()
				}
			}
			return ""
		}()
		const maxBytes = 64 << 10
		value := func(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, 2*maxBytes) }
		var want []string
		for i := range 14 {
			key := fmt.Sprintf("{%d}", i)
			testkit.Must(t, b.Set(t.Context(), key, value(i)))
			testkit.Must(t, b.Set(t.Context(), key+"small", []byte(key)))
			want = append(want, key, key+"small")
		}
		slices.Sort(want)
		watch := func(keysOnly bool) *wire.WatchRequest {
			q := &wire.WatchRequest{Bucket: id, Wait: time.Millisecond, Most: maxBytes, KeysOnly: keysOnly}
			for shard := range c.Nodes[0].replicaSet() {
				if shard != sharding.Meta {
					q.Parts = append(q.Parts, wire.WatchPart{Shard: shard})
				}
			}
			return q
		}

		var got []string
		for q := watch(false); len(got) < len(want); {
			events, size := watchNow(t, c.Nodes[0], q)
			if size > maxBytes && len(events) != 1 {
				t.Errorf("an answer of %d bytes has %d events, want at most %d bytes or one event", size, len(events), maxBytes)
			}
			for _, e := range events {
				got = append(got, e.Key)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("answers had %q, want %q", got, want)
		}
		events, size := watchNow(t, c.Nodes[0], watch(true))
		if len(events) != len(want) || size > maxBytes || slices.ContainsFunc(events, func(e kv.Event) bool { return e.Version != 0 || len(e.Value) > 0 }) {
			t.Errorf("with keys only there are %d events in %d bytes, want %d without anything else", len(events), size, len(want))
		}

		for name, b := range map[string]*client.Bucket{"routed": b, "through": c.through(0, "files")} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			got := make(map[string]int)
			for e, err := range b.Watch(ctx, client.WatchOptions{From: first}) {
				testkit.Must(t, err)
				i := 0
				if _, err := fmt.Sscanf(e.Key, "{%d}", &i); err != nil || len(e.Value) > 10 && !bytes.Equal(e.Value, value(i)) {
					t.Errorf("%s: key %q has a value of %d bytes (%v)", name, e.Key, len(e.Value), err)
				}
				got[e.Key]++
				if len(got) == len(want) {
					break
				}
			}
			cancel()
		}

		// One entry changes three large values.
		testkit.Must(t, b.Set(t.Context(), "{1}a", value(1)))
		testkit.Must(t, b.Set(t.Context(), "{1}b", value(1)))
		q := watch(false)
		for i := range q.Parts {
			q.Parts[i].After = c.Nodes[0].replica(q.Parts[i].Shard).Data().FromEvents()
		}
		_, err = b.Change(t.Context(),
			kv.Change{Key: "{1}", Do: kv.ChangeTTL, TTL: time.Hour}, kv.Change{Key: "{1}a", Do: kv.ChangeTTL, TTL: time.Hour}, kv.Change{Key: "{1}b", Do: kv.ChangeTTL, TTL: time.Hour})
		testkit.Must(t, err)
		if events, _ := watchNow(t, c.Nodes[0], q); len(events) != 3 {
			t.Errorf("an entry that changes three values has %d events, want all of them in an answer", len(events))
		}
	})
}
