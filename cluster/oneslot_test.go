package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// created creates a bucket, and returns it with its ID.
func created(t *testing.T, cl *client.Client, name string, o kv.BucketOptions) (*client.Bucket, uint64) {
	t.Helper()
	testkit.Must(t, cl.CreateBucketWith(t.Context(), name, o))
	b, err := cl.Bucket(t.Context(), name)
	testkit.Must(t, err)
	_, id := b.ID()
	return b, id
}

func wantInvalid(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, kv.ErrInvalid, text)
	}
}

func TestEveryNodesRedisBucketsGetOneSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(i int, cfg *Config) { cfg.RedisBuckets = []string{fmt.Sprint("served-", i)} })
		c.startAll()
		cl := c.Client(c.ClientConfig())
		served := func(name string, want bool) {
			t.Helper()
			testkit.Await(t, fmt.Sprintf("%s is served: %t", name, want), func() bool {
				got, err := cl.OneSlotByDefault(t.Context(), name)
				return err == nil && got == want
			})
		}
		testkit.Await(t, "all have reported", func() bool { return len(c.Nodes[0].catalog.RedisBuckets()) == 3 })
		c.Stop(2)
		for i := range 3 {
			served(fmt.Sprint("served-", i), true)
			if _, id := created(t, cl, fmt.Sprint("served-", i), kv.BucketOptions{}); id&sharding.OneSlot == 0 {
				t.Errorf("the bucket of node %d has the ID %#x, want one slot", i, id)
			}
		}
		c.Configs[2].RedisBuckets = nil
		c.Start(2)
		served("served-2", false)
		c.StopAll()
		c.Start(0)
		c.Start(2)
		served("served-1", true)
	})
}

func TestOneSlotInTheOldestFormat(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startInOldestFormat(t)
		if _, id := created(t, c.Client(c.ClientConfig()), "redis", kv.BucketOptions{}); id&sharding.OneSlot == 0 {
			t.Errorf("the database has the ID %#x, want one slot", id)
		}
	})
}

// A bucket that was there before the Redis port served its name is spread without anybody's choice.
func TestOnlyAnEarlierBucketIsASpreadDatabaseWithoutAChoice(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		cl, ctx := c.Client(c.ClientConfig()), t.Context()
		for _, name := range []string{"sessions", "other"} {
			b, _ := created(t, cl, name, kv.BucketOptions{HashTags: true})
			testkit.Must(t, b.Set(ctx, "k", nil))
		}
		c.Stop(0)
		c.Configs[0].RedisBuckets = []string{"sessions"}
		c.Start(0)
		c.ready(0)

		wantInvalid(t, cl.RenameBucket(ctx, "other", "redis-1"), "manykv bucket set other --one-slot")
		testkit.Must(t, cl.RenameBucket(ctx, "sessions", "away"))
		testkit.Must(t, cl.RenameBucket(ctx, "away", "sessions"))
		testkit.Must(t, cl.ReplaceBucket(ctx, "sessions", "other", kv.ReplaceOptions{}))
	})
}

func TestBucketsWithOneSlotLandInDifferentShards(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl, m := c.Client(c.ClientConfig()), c.Nodes[0].currentMap()
		inShard := make(map[sharding.Shard]int)
		for i := range 5 * len(m.Groups) {
			_, id := created(t, cl, fmt.Sprint("db", i), kv.BucketOptions{OneSlot: true})
			inShard[m.GroupOf(sharding.SlotOf(sharding.HashString(id, ""))).Shard]++
		}
		for _, g := range m.Groups {
			if n := inShard[g.Shard]; n < 4 || n > 6 { // rarely, no number leads to the best shard
				t.Fatalf("the shards have %v buckets, want about 5 each", inShard)
			}
		}
	})
}

func TestNoSplitDividesOneSlot(t *testing.T) {
	t.Parallel()
	const keys, valueBytes = 2000, 4 << 10
	for name, b := range map[string]struct {
		options kv.BucketOptions
		prefix  string
		whole   bool
	}{
		"one slot": {kv.BucketOptions{OneSlot: true}, "", true},
		"one tag":  {kv.BucketOptions{HashTags: true}, "{tag}", true},
		"no tag":   {kv.BucketOptions{HashTags: true}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Shards = 1 })
				c.startAll()
				cl, n := c.Client(c.ClientConfig()), c.Nodes[0]
				large, id := created(t, cl, "large", b.options)
				pairs := make([]kv.Pair, keys)
				for i := range pairs {
					pairs[i] = kv.Pair{Key: fmt.Sprint(b.prefix, i), Value: make([]byte, valueBytes)}
					rand.Read(pairs[i].Value)
				}
				testkit.Must(t, large.SetMany(t.Context(), pairs))
				testkit.Must(t, bucket(t, cl, "other").SetMany(t.Context(), pairs[:keys/4]))
				testkit.Must(t, n.store.Flush())
				check := func(shards int) {
					t.Helper()
					testkit.Eventually(t, func() string {
						m, nodes := n.currentMap(), []*coordinator.NodeStatus{new(n.Status())}
						sizes, largest := coordinator.DivisibleSizes(m, nodes), coordinator.LargestSlots(m, nodes)
						divisible, wantSlots, wantKeys := sizes[1]+sizes[2], 0, keys+keys/4
						if b.whole {
							wantSlots, wantKeys = 1, keys/4
						}
						slot := sharding.SlotOf(sharding.HashString(id, pairs[0].Key))
						found := largest[m.GroupOf(slot).Shard]
						if ratio := float64(divisible) / float64(wantKeys*valueBytes); len(sizes) != shards || ratio < 0.8 || ratio > 1.2 ||
							len(largest) != wantSlots || b.whole && (found.Bucket != id || found.Slot != slot) {
							return fmt.Sprintf("splits can divide %v, but not %+v; want %d bytes, and %d slots", sizes, largest, wantKeys*valueBytes, wantSlots)
						}
						return ""
					})
				}
				check(1)
				_, err := cl.SplitShard(t.Context(), 1)
				testkit.Must(t, err)
				check(2)
			})
		})
	}
}
