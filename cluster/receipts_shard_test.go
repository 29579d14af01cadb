package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// attemptAt begins an attempt at a write to the bucket "files". The tests call Finish only if its node survives.
func attemptAt(t *testing.T, n *Node, r *coordinator.Receipts, key string) *coordinator.Attempt {
	t.Helper()
	find := func(ctx context.Context) (uint64, error) { return n.coord.OpenBucket(ctx, "files") }
	cached, err := find(t.Context())
	testkit.Must(t, err)
	a, err := r.Begin(t.Context(), coordinator.Request{Key: key, Hash: [32]byte{1}, Find: find, Name: "files", Cached: cached})
	testkit.Must(t, err)
	return a
}

func TestAKeyedWriteTakesOneCommit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startSplittable(t, 1, 2)
		n := c.Nodes[0]
		testkit.Must(t, n.coord.CreateBucketWith(t.Context(), "b", kv.BucketOptions{HashTags: true}))
		api, err := httpapi.New(httpapi.Config{Store: httpapi.Over(n.coord), Timeout: testkit.Limit})
		testkit.Must(t, err)
		defer api.Close()
		sent := 0
		send := func(method, path, body string) {
			sent++
			r, w := httptest.NewRequest(method, "http://localhost/v1/buckets/b"+path, strings.NewReader(body)), httptest.NewRecorder()
			r.RemoteAddr = "127.0.0.1:1"
			r.Header.Set("Idempotency-Key", fmt.Sprint(sent))
			api.ServeHTTP(w, r)
			if w.Code >= 300 && w.Code != 412 {
				t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
			}
		}
		// A call that stores pending receipts has at most one entry in each shard.
		counts := func() (entries, later, reads float64) {
			later = 2 * c.sum(t, "manykv_request_duration_seconds", "operation=set-many-for")
			entries = float64(n.applied(1) + n.applied(2))
			return entries, later, c.sum(t, "manykv_request_keys_total", "operation=get-items")
		}
		send("PUT", "/keys/first", "enters the bucket in its name's list")
		const rounds = 10
		for _, q := range [][3]string{
			{"POST", ":increment", `{"key":"n"}`},
			{"PUT", "/keys/k", "v"},
			{"DELETE", "/keys/k", ""},
			{"POST", ":change", `[{"key":"{t}a","if_version":0,"value":"x"},{"key":"{t}b","value":"y"}]`}, // all but the first conflict
			{"POST", ":set-many", `[{"key":"{t}c","value":"x"},{"key":"{t}d","value":"y"}]`},
			{"POST", ":delete-many", `["{t}c","{t}d"]`},
			{"POST", ":increment-many", `[{"key":"{t}n"},{"key":"{t}m"}]`},
			{"POST", ":compare-and-swap-many", `[{"key":"{t}s","if_version":0,"value":"x"}]`},
		} {
			entries, later, reads := counts()
			for range rounds {
				send(q[0], q[1], q[2])
			}
			entriesAfter, laterAfter, readsAfter := counts()
			const inFlight = 2 // the entries of such a call that is not counted yet
			// A read is repeated if the machine was so busy that its state is too old.
			if got := entriesAfter - entries; got < rounds || got > rounds+laterAfter-later+inFlight || readsAfter-reads >= 2*rounds {
				t.Errorf("%d times %v: %v entries, of which up to %v are for pending receipts, and %v reads; want one entry and read for each",
					rounds, q, got, laterAfter-later, readsAfter-reads)
			}
		}
	})
}

// A node applies writes of single keys, and dies before it has stored their responses. Both shards split.
func TestShardsRecogniseARequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startSplittable(t, 3, 2), t.Context()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		write := func(node int) {
			t.Helper()
			n, receipts := c.Nodes[node], c.Nodes[node].coord.NewReceipts()
			for i := range 12 {
				key := fmt.Sprint("k", i)
				count := attemptAt(t, n, receipts, "count"+key)
				if sum, err := count.Increment(ctx, count.Bucket, key, 7); sum != 7 || err != nil || count.Replayed() != (node != 0) {
					t.Errorf("node %d: the sum is %d, %v, replayed: %v; want 7", node, sum, err, count.Replayed())
				}
				swap := attemptAt(t, n, receipts, "swap"+key)
				if _, err := swap.Change(ctx, swap.Bucket, []kv.Change{{Key: key, Check: true, Do: kv.ChangeSet}}); !errors.Is(err, kv.ErrConflict) {
					t.Errorf("node %d: the swap returned %v, want its first conflict", node, err)
				}
				remove := attemptAt(t, n, receipts, "remove"+key)
				if removed, err := remove.Remove(ctx, remove.Bucket, []string{key}); removed != 1 || err != nil {
					t.Errorf("node %d: removed %d keys, %v, want 1", node, removed, err)
				}
			}
		}
		write(0)
		for s := range 2 {
			c.beginSplit(sharding.Shard(s + 1))
			c.hasShards(s + 3)
		}
		c.Stop(0)
		write(1)
		if n, err := b.Count(ctx, "k"); n != 0 || err != nil {
			t.Errorf("%d keys, %v, want none", n, err)
		}
		c.Start(0)
		c.ready(0)
		c.sameHashes()
	})
}

// Two attempts both find no receipt. One then declares an intent, as a node does that has no handle for the bucket yet.
func TestAttemptsWithAndWithoutAnIntentAreAppliedOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startInOldestFormat(t), t.Context()
		testkit.Must(t, c.Nodes[0].coord.CreateBucket(ctx, "files"))
		increment := func(a *coordinator.Attempt, want int64) {
			t.Helper()
			if sum, err := a.Increment(ctx, a.Bucket, "n", 1); sum != want || err != nil {
				t.Errorf("the sum is %d, %v, want %d", sum, err, want)
			}
		}
		withIntent := func(key string) *coordinator.Attempt {
			coord := c.Nodes[0].coord
			find := func(ctx context.Context) (uint64, error) { return coord.OpenBucket(ctx, "files") }
			a, err := coord.NewReceipts().Begin(ctx, coordinator.Request{Key: key, Hash: [32]byte{1}, Find: find, Name: "files"})
			testkit.Must(t, err)
			return a
		}
		increment(withIntent("before"), 1)
		c.Stop(0)
		c.Configs[0].ClusterVersion = 0
		c.Start(0)
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })

		n := c.Nodes[0]
		receipts := n.coord.NewReceipts()
		increment(attemptAt(t, n, receipts, "before"), 1)
		for i, intentFirst := range []bool{true, false} {
			key := fmt.Sprint(i)
			attempts := []*coordinator.Attempt{attemptAt(t, n, receipts, key), withIntent(key)}
			if intentFirst {
				attempts[0], attempts[1] = attempts[1], attempts[0]
			}
			for _, a := range append(attempts, attemptAt(t, n, receipts, key)) {
				increment(a, int64(i+2))
			}
		}
	})
}
