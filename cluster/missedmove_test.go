package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// A node is away while another one is replaced, and returns after a third one has stopped. It and the new node
// elect leaders, although it knows nothing of the new one.
func TestNodeMissesAReplacement(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = 1 })
		c.startAll()
		pairs := somePairs(10, "before")
		testkit.Must(t, bucket(t, c.Client(c.ClientConfig()), "files").SetMany(t.Context(), pairs))
		c.Stop(2)
		fourth := c.join("n4")
		c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n2", c.Configs[fourth].Listen) })
		testkit.Eventually(t, func() string {
			for s := range sharding.Shard(2) {
				r := c.Nodes[fourth].replica(s)
				if m := c.Nodes[fourth].currentMap(); r == nil || m == nil || m.Moving() != nil || fmt.Sprint(r.Status().Voters) != "[n1 n3 n4]" {
					return fmt.Sprintf("shard %d has not moved", s)
				}
			}
			return ""
		})
		c.Stop(1)
		c.Stop(0)
		awaitLeaders := func(want ...sharding.NodeID) {
			testkit.Eventually(t, func() string {
				for s := range sharding.Shard(2) {
					if leader := c.Nodes[fourth].replica(s).Leader(); !slices.Contains(want, leader) {
						return fmt.Sprintf("the leader of shard %d is %q, want one of %q", s, leader, want)
					}
				}
				return ""
			})
		}
		awaitLeaders("") // n1 may have handed over to n4, which would bring n3 up to date
		c.Start(2)
		awaitLeaders("n3", "n4")
		expect(t, "through n4", c.through(fourth, "files"), pairs)
	})
}
