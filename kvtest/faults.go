package kvtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/wait"
)

// FailShard makes the shard of a key unavailable until [Cluster.Heal]. Reads and writes of all its keys
// fail with kv.ErrUnavailable, except stale reads. A batch is applied in the other shards. No bucket can be
// replaced or renamed.
func (c *Cluster) FailShard(b *client.Bucket, key string) {
	c.t.Helper()
	c.control.FailShard(fmt.Sprintf("FailShard(%q)", key), c.Shard(b, key))
}

// LoseNextAnswer makes the next write of any client fail with kv.ErrUnknown, although it is applied.
// Client.Retry then succeeds. Without keys, the switch of Client.Reload, ReplaceBucket or RenameBucket counts as a write.
// To hit the switch of Client.Reload, call it at the end of the function that fills the load.
//
// With keys, it waits for a write to one of them, in any bucket. Only the shards of these keys then lose
// their answers.
//
// It replaces an earlier loss, delay or broken connection that still waits for a write. To lose several
// answers, use [Cluster.LoseNextAnswers].
func (c *Cluster) LoseNextAnswer(keys ...string) {
	c.control.LoseNextAnswers("LoseNextAnswer", 1, keys)
}

// LoseNextAnswers is [Cluster.LoseNextAnswer] for n answers in a row. Each write counts once, and so
// does each Client.Retry.
func (c *Cluster) LoseNextAnswers(n int, keys ...string) {
	c.t.Helper()
	if n < 1 {
		c.t.Fatalf("kvtest: LoseNextAnswers(%d), want at least 1", n)
	}
	c.control.LoseNextAnswers("LoseNextAnswers", n, keys)
}

// LoseNextRequest is like [Cluster.LoseNextAnswer], but the write is not applied until it is retried.
// A program cannot tell the two apart, so test it with both.
func (c *Cluster) LoseNextRequest(keys ...string) {
	c.control.LoseNextRequest("LoseNextRequest", keys)
}

// DelayNextRequest is like [Cluster.LoseNextRequest], but the request still arrives when you call deliver,
// which waits for its shards. The write then takes effect, even after another Go client's later writes of the same keys.
// It does not if Client.Retry has settled it, if its own client has written one of its keys since, or if it came from a
// Redis or HTTP client and any other write to its bucket and shard has gone first. deliver fails the test if no write has been delayed. It never delays a switch.
func (c *Cluster) DelayNextRequest(keys ...string) (deliver func()) {
	arrive := c.control.DelayNextRequest("DelayNextRequest", keys)
	return func() {
		c.t.Helper()
		c.must(arrive)
	}
}

// BreakNextConnection is like [Cluster.LoseNextAnswer], but a Redis client loses its connection instead
// of getting an error. Many libraries then reconnect and send the write again, so it is applied twice.
//
// If the write comes from another kind of client, it only loses its answer, and the fault has not fired.
func (c *Cluster) BreakNextConnection(keys ...string) {
	c.control.BreakNextConnection("BreakNextConnection", keys)
}

// FillDisks makes writes fail with kv.ErrNoSpace until [Cluster.Heal]. Reads and deletes still work.
// It uses no disk space.
func (c *Cluster) FillDisks() {
	c.control.FillDisks("FillDisks()")
}

// Heal ends all faults, starts the nodes that are stopped, and waits until all nodes serve.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.control.Heal()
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
				_, _ = c.faults.Leader(n.Addr()).ShardTime(ctx, g.Shard) // fails unless the node leads
			}
		}
	}
}

// AdvanceTime shortens the TTL of every key by d. When it returns, the keys whose time is up have expired.
// Every shard needs a majority of its nodes.
//
// Wall clocks, timeouts and the retries of writes are not affected.
func (c *Cluster) AdvanceTime(d time.Duration) {
	c.t.Helper()
	if d < 0 {
		c.t.Fatalf("kvtest: AdvanceTime(%v), want at least 0", d)
	}
	c.must(func(ctx context.Context) error { return c.control.AdvanceTime(ctx, c.currentMap(), d) })
}

// RequireFired fails the test unless calls have met all faults since the last RequireFired, including those
// that were healed or replaced. Otherwise a test with a misspelt key passes, although nothing has failed.
// Without RequireFired, such faults are only logged when the test ends.
//
// It does not cover the faults of a [Node] or [Cluster.AdvanceTime], which take effect without a call.
func (c *Cluster) RequireFired() {
	c.t.Helper()
	if missed := c.control.TakeMissed(); len(missed) > 0 {
		c.t.Fatalf("kvtest: %s", strings.Join(missed, "; "))
	}
}
