package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// A node is away while another one is replaced, and returns after a third one has stopped. It and the new node
// elect leaders, although it knows nothing of the new one.
func TestNodeMissesAReplacement(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = 1 })
	c.startAll()
	pairs := somePairs(10, "before")
	testkit.Must(t, bucket(t, c.client(c.clientConfig()), "files").SetMany(t.Context(), pairs))
	c.stop(2)
	fourth := c.join("n4")
	c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n2", c.cfgs[fourth].Listen) })
	eventually(t, 3*time.Second, func() string {
		for s := range sharding.Shard(2) {
			r := c.nodes[fourth].replica(s)
			if m := c.nodes[fourth].currentMap(); r == nil || m == nil || m.Moving() != nil || fmt.Sprint(r.Status().Voters) != "[n1 n3 n4]" {
				return fmt.Sprintf("shard %d has not moved", s)
			}
		}
		return ""
	})
	c.stop(1)
	c.stop(0)
	awaitLeaders := func(want ...sharding.NodeID) {
		eventually(t, 3*time.Second, func() string {
			for s := range sharding.Shard(2) {
				if leader := c.nodes[fourth].replica(s).Leader(); !slices.Contains(want, leader) {
					return fmt.Sprintf("the leader of shard %d is %q, want one of %q", s, leader, want)
				}
			}
			return ""
		})
	}
	awaitLeaders("") // n1 may have handed over to n4, which would bring n3 up to date
	c.start(2)
	awaitLeaders("n3", "n4")
	expect(t, "through n4", c.through(fourth, "files"), pairs)
}
