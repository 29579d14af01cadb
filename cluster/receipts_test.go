package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A node applies two writes with intents, and dies before it has stored their responses. A shard splits, and another node repeats them.
func TestAnotherNodeFinishesARequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startSplittable(t, 3, 2), t.Context()
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		pairs := make([]kv.Pair, 50)
		for i := range pairs {
			pairs[i].Key = fmt.Sprint("k", i)
		}
		testkit.Must(t, b.SetMany(ctx, pairs))
		receipts := []*coordinator.Receipts{c.Nodes[0].coord.NewReceipts(), c.Nodes[1].coord.NewReceipts()}
		begin := func(node int, key string) *coordinator.Attempt {
			t.Helper()
			find := func(ctx context.Context) (uint64, error) { return c.Nodes[node].coord.OpenBucket(ctx, "files") }
			a, err := receipts[node].Begin(ctx, coordinator.Request{Key: key, Hash: [32]byte{1}, Find: find, Name: "files"})
			testkit.Must(t, err)
			return a
		}
		write := func(node int) (count, remove *coordinator.Attempt) {
			t.Helper()
			count, remove = begin(node, "count"), begin(node, "remove")
			if sum, err := count.Increment(ctx, count.Bucket, "n", 7); sum != 7 || err != nil {
				t.Errorf("node %d: the sum is %d, %v, want 7", node, sum, err)
			}
			if removed, err := remove.Remove(ctx, remove.Bucket, keysOf(pairs)); removed != 50 || err != nil {
				t.Errorf("node %d: removed %d keys, %v, want 50", node, removed, err)
			}
			return count, remove
		}
		write(0)
		later := begin(0, "later") // it must not make the shards forget the unfinished calls
		testkit.Must(t, later.SetMany(ctx, later.Bucket, pairs))
		testkit.Must(t, second(later.Finish(ctx, []byte("set"))))
		if _, err := later.Increment(ctx, later.Bucket, "n", 1); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("a second call of one request: %v, want a refusal", err)
		}
		c.beginSplit(1)
		c.hasShards(3)
		c.Stop(0)

		count, _ := write(1)
		testkit.Must(t, second(count.Finish(ctx, []byte("7"))))
		if got := begin(1, "count").Response; string(got) != "7" {
			t.Errorf("the stored response is %q, want 7", got)
		}
		if n, err := b.Count(ctx, "k"); n != 50 || err != nil {
			t.Errorf("%d keys, %v, want the 50 that were set after the removal", n, err)
		}
		for s := sharding.Shard(1); s <= 3; s++ {
			scan, err := c.Nodes[1].replicas.Get(s).Data().Scan()
			testkit.Must(t, err)
			testkit.Must(t, second(scan.From("", func(bucket uint64, key []byte, _ fsm.Pair) bool {
				if bucket != bucketid.Of(count.Bucket) {
					t.Errorf("a backup would have key %q of bucket %d", key, bucket)
				}
				return true
			})))
			testkit.Must(t, scan.Close())
		}
	})
}
