package cluster

import (
	"context"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// Two nodes join while a client writes. Without another command, shards split until the nodes can share
// them evenly, and the new nodes get their share.
func TestClusterGrows(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards, cfg.AutoSplit = 0, "" })
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		w := write(t, b)
		for _, name := range []string{"n4", "n5"} {
			addr := c.Nodes[c.join(name)].Addr()
			c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, addr) })
		}
		c.hasShards(10)
		c.placed("n1", "n2", "n3", "n4", "n5")
		w.end(t, b)
	})
}
