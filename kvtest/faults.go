package kvtest

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/fault"
	"github.com/manykv/manykv/internal/testkit/testcluster"
	"github.com/manykv/manykv/internal/wait"
)

// FailShard makes the shard of a key unavailable until [Cluster.Heal]. Reads and writes of all its keys
// fail with kv.ErrUnavailable, except stale reads. A batch is applied in the other shards.
func (c *Cluster) FailShard(b *client.Bucket, key string) {
	c.t.Helper()
	shard := c.Shard(b, key)
	c.faults.Change(func(s *fault.State) { s.FailedShards = append(s.FailedShards, shard) })
}

// LoseNextAnswer makes the next write of any client fail with kv.ErrUnknown, although it is applied.
// Client.Retry then succeeds.
//
// With keys, it waits for a write to one of them, in any bucket. Only the shards of these keys then lose
// their answers. It replaces an earlier LoseNextAnswer or LoseNextRequest that no write has met yet.
func (c *Cluster) LoseNextAnswer(keys ...string) { c.faults.LoseNext(fault.Answer, keys) }

// LoseNextRequest is like [Cluster.LoseNextAnswer], but the write is not applied until it is retried.
// A program cannot tell the two apart, so test it with both.
func (c *Cluster) LoseNextRequest(keys ...string) { c.faults.LoseNext(fault.Request, keys) }

// FillDisks makes writes fail with kv.ErrNoSpace until [Cluster.Heal]. Reads and deletes still work.
// It uses no disk space.
func (c *Cluster) FillDisks() {
	c.faults.Change(func(s *fault.State) { s.DisksFull = true })
}

// Heal ends all faults, starts the nodes that are stopped, and waits until all nodes serve.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.faults.Heal()
	for i, n := range c.nodes {
		if c.members.Nodes[i] == nil {
			n.start()
		}
	}
	var commits sync.WaitGroup
	defer commits.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, n := range c.members.Nodes {
		commits.Go(func() { c.spreadCommits(ctx, n) })
	}
	for _, n := range c.members.Nodes {
		testcluster.AwaitReady(c.t, n)
	}
}

// spreadCommits commits entries in the shards that a node leads, until ctx ends. Followers learn of a commit
// from the next entry, so those of an idle shard would take half a second longer to catch up.
func (c *Cluster) spreadCommits(ctx context.Context, n *cluster.Node) {
	const pause = 50 * time.Millisecond
	for wait.For(ctx, pause) {
		if m := n.Coordinator().Map(); m != nil {
			for _, g := range m.Groups {
				_, _ = c.faults.Clock(n.Addr()).ShardTime(ctx, g.Shard) // fails unless the node leads
			}
		}
	}
}

// AdvanceTime shortens the TTL of every key by d. When it returns, the keys whose time is up have expired.
// Every shard needs a majority of its nodes.
//
// Wall clocks and timeouts are not affected. But shards also forget old writes, so retry those of unknown
// outcome first: after an hour, a retry may be applied a second time.
func (c *Cluster) AdvanceTime(d time.Duration) {
	c.t.Helper()
	if d < 0 {
		c.t.Fatalf("kvtest: AdvanceTime(%v), want at least 0", d)
	}
	for _, g := range c.currentMap().Groups {
		var now uint64
		c.onLeader(g.Shard, func(ctx context.Context, clock fault.Clock) (err error) {
			now, err = clock.ShardTime(ctx, g.Shard)
			return err
		})
		to := now + uint64(d.Milliseconds()) + 1 // TTLs are rounded up
		c.onLeader(g.Shard, func(ctx context.Context, clock fault.Clock) error {
			return clock.AdvanceTime(ctx, g.Shard, to)
		})
	}
}
