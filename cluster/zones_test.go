package cluster

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// zones returns the nodes' zones known to the leader of the meta group.
func (c *testCluster) zones() sharding.Zones {
	for _, n := range c.Nodes {
		if n == nil {
			continue
		}
		if meta := n.replica(sharding.Meta); meta != nil && meta.Leads() {
			return n.catalog.Zones()
		}
	}
	return nil
}

// The nodes of an existing cluster get zones, one of them later than the others. Then shards with
// two replicas in one zone move. The fourth node has no replica of the meta group.
func TestShardsMoveToOtherZones(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		zones := []string{"a", "a", "b", ""}
		c := newCluster(t, 4, func(i int, cfg *Config) { cfg.Zone, cfg.Shards = zones[i], 4 })
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		w := write(t, b)
		known := func(want sharding.Zones) {
			t.Helper()
			testkit.EventuallyWithin(t, longLimit, func() string {
				if got := c.zones(); !maps.Equal(got, want) {
					return fmt.Sprintf("the zones are %v, want %v", got, want)
				}
				return ""
			})
		}
		known(sharding.Zones{"n1": "a", "n2": "a", "n3": "b"})
		c.placed("n1", "n2", "n3", "n4")
		if m := c.Nodes[0].currentMap(); m.Epoch != 1 {
			t.Errorf("the map has epoch %d: shards moved before all nodes had a zone", m.Epoch)
		}
		c.Stop(3)
		c.Configs[3].Zone = "c"
		c.Start(3)
		all := sharding.Zones{"n1": "a", "n2": "a", "n3": "b", "n4": "c"}
		known(all)
		if risks := c.placed("n1", "n2", "n3", "n4").AtRisk(all); len(risks) > 0 {
			t.Errorf("in three zones shards can lose their majority: %v", risks)
		}
		w.end(t, b)

		// A node that leaves loses its zone, and reports it again when it returns.
		c.command(func(ctx context.Context, n *Node) error { return n.removeNode(ctx, "n2") })
		c.placed("n1", "n3", "n4")
		c.sameHashes()
		known(sharding.Zones{"n1": "a", "n3": "b", "n4": "c"})
		c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, c.Configs[1].Listen) })
		known(all)
	})
}
