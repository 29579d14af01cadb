package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// startSplittable starts a cluster whose shards can be split.
func startSplittable(t *testing.T, n, shards int) *testCluster {
	t.Helper()
	c := newCluster(t, n, func(_ int, cfg *Config) { cfg.Shards = shards })
	c.startAll()
	testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
	return c
}

// beginSplit reserves the upper half of a shard for a new one. All nodes must know that earlier splits are over.
func (c *testCluster) beginSplit(s sharding.Shard) {
	c.t.Helper()
	before := len(c.anyMap().Groups)
	c.command(func(ctx context.Context, n *Node) error {
		if m := n.currentMap(); len(m.Groups) > before || m.Splitting() != nil { // by an attempt whose outcome was unknown
			return nil
		}
		_, err := n.controller.SplitShard(ctx, s)
		return err
	})
}

// hasShards waits until all nodes know a map with n shards, none of which is splitting.
func (c *testCluster) hasShards(n int) {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, longLimit, func() string {
		for i, node := range c.Nodes {
			if node == nil {
				continue
			}
			if m := node.currentMap(); m == nil || len(m.Groups) != n || m.Splitting() != nil {
				return fmt.Sprintf("n%d has the map %+v, want %d shards", i+1, m, n)
			}
		}
		return ""
	})
}

// Shards split while clients write, count, read, list and watch, and while each node restarts once.
// Nothing is lost, counted twice or missing from a list, and the replicas of all shards agree.
func TestShardsSplitUnderLoad(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const founded, splits, counters = 2, 9, 8
		c := startSplittable(t, 3, founded)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		steady := somePairs(1500, "steady")
		testkit.Must(t, b.SetMany(t.Context(), steady))

		watching, stopWatching := context.WithCancel(t.Context())
		defer stopWatching()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var all, watch sync.WaitGroup
		var watched copied
		watch.Go(func() { watched.follow(watching, b, client.WatchOptions{Present: true}) })
		w := write(t, b)
		var counted [counters]int
		for i := range counted {
			all.Go(func() {
				for ; ctx.Err() == nil; counted[i]++ {
					if _, err := b.Increment(t.Context(), fmt.Sprint("counter ", i), 1); err != nil {
						t.Errorf("increment %d: %v", counted[i], err)
						return
					}
				}
			})
		}
		through := c.through(0, "files") // n1 restarts, too
		all.Go(func() {
			for ctx.Err() == nil {
				for _, view := range []*client.Bucket{b, through} {
					if err := readsAll(t.Context(), view, steady); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})

		for i := range splits {
			s, _ := c.anyMap().Widest()
			c.beginSplit(s)
			if i%3 == 1 { // whatever step the split is at
				c.Stop(i / 3)
				c.Start(i / 3)
			}
			c.hasShards(founded + i + 1)
		}
		stop()
		all.Wait()
		w.end(t, b)
		var want []kv.Pair
		for i, n := range counted {
			want = append(want, kv.Pair{Key: fmt.Sprint("counter ", i), Value: fmt.Append(nil, n)})
		}
		expect(t, "counters", b, want)
		expected := make(map[string]string)
		for _, p := range slices.Concat(steady, want, w.acked) {
			expected[p.Key] = string(p.Value)
		}
		testkit.Eventually(t, func() string { return watched.is(expected) })
		stopWatching()
		watch.Wait()
		c.placed("n1", "n2", "n3")
		c.sameHashes()
	})
}

// readsAll reads pairs and looks for them in a list of the bucket.
func readsAll(ctx context.Context, b *client.Bucket, pairs []kv.Pair) error {
	got, err := b.GetMany(ctx, keysOf(pairs))
	if err != nil {
		return err
	}
	for i, p := range got {
		if p == nil || string(p.Value) != string(pairs[i].Value) {
			return fmt.Errorf("%s is %v, want %q", pairs[i].Key, p, pairs[i].Value)
		}
	}
	listed := make(map[string]bool)
	for key, err := range b.Keys(ctx, "") {
		if err != nil {
			return err
		}
		if listed[key] {
			return fmt.Errorf("%s is listed twice", key)
		}
		listed[key] = true
	}
	var missing error
	for _, p := range pairs {
		if !listed[p.Key] {
			missing = errors.Join(missing, fmt.Errorf("%s is not listed", p.Key))
		}
	}
	return missing
}

// Shards split while a node joins, another loses its disk, and a third one leaves, with journals that are cut
// all the time. A bucket is deleted meanwhile.
func TestShardsSplitWhileNodesComeAndGo(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(i int, cfg *Config) {
			smallJournal(i, cfg)
			cfg.Shards = 2
		})
		c.startAll()
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		cl := c.Client(c.ClientConfig())
		b, other := bucket(t, cl, "files"), bucket(t, cl, "deleted")
		fill(t, b, 300, "first")
		testkit.Must(t, other.SetMany(t.Context(), somePairs(500, "deleted")))
		w := write(t, b)
		shards := 2
		split := func() {
			t.Helper()
			s, _ := c.anyMap().Widest()
			c.beginSplit(s)
			shards++
		}

		split()
		fourth := c.join("n4")
		c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, c.Configs[fourth].Listen) })
		fill(t, b, 300, "second")
		c.hasShards(shards)
		split()
		testkit.Must(t, cl.DeleteBucket(t.Context(), "deleted"))
		c.hasShards(shards)

		c.Stop(2)
		c.wipe(2)
		c.Start(2)
		c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n3", c.Configs[2].Listen) })
		split()
		fill(t, b, 300, "third")
		c.hasShards(shards)
		c.command(func(ctx context.Context, n *Node) error { return n.removeNode(ctx, "n1") })
		split()
		c.placed("n2", "n3", "n4")
		w.end(t, b)
		expectBlocks(t, "at the end", b, 300, "third")
		c.Stop(0)
		c.hasShards(shards)
		c.sameHashes()
		for i, n := range c.Nodes {
			for s := range c.anyMap().Groups {
				if n == nil || n.replica(sharding.Shard(s+1)) == nil {
					continue
				}
				filled, _, err := n.replica(sharding.Shard(s + 1)).Data().Buckets()
				if err != nil || len(filled) > 1 {
					t.Errorf("shard %d on n%d has the buckets %v, %v, want one", s+1, i+1, filled, err)
				}
			}
		}
	})
}
