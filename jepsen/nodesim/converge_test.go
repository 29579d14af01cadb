package nodesim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func healingSoon(n *Node) { n.Config.HealAfter = 20 * time.Second }

// holdsNoData returns an error while the map has a data shard on a node.
func holdsNoData(c *Cluster, n *Node) error {
	for _, g := range c.Map().Groups {
		if slices.Contains(g.Nodes(), n.ID()) {
			return fmt.Errorf("%s has shard %d", n, g.Shard)
		}
	}
	return nil
}

// The supervisor restarts the node before gossip has missed it.
func TestAQuickCrashLoopIsHealed(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 4, Prepare: healingSoon}, func(_ *testing.T, c *Cluster) {
		victim := c.Leader(sharding.Meta)
		c.Await("healing", 2*time.Minute, func() error {
			victim.Kill()
			time.Sleep(time.Second)
			victim.Start()
			time.Sleep(6 * time.Second)
			return holdsNoData(c, victim)
		})
		c.AwaitConverged()
	})
}

func TestAReplacementThatDiesIsHealed(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 4, Prepare: healingSoon}, func(t *testing.T, c *Cluster) {
		c.AwaitHealthy()
		victim := c.Leader(1)
		victim.Stop()
		victim.Disk.Wipe()
		victim.Start()
		c.Await("the replacement", Patience, func() error { return c.Admin.ReplaceNode(t.Context(), victim.Name, victim.Addr) })
		victim.Kill()
		c.Await("healing", Patience, func() error { return holdsNoData(c, victim) })
	})
}

// Without n2, the remaining voters would have no majority, so the dead node has to go first.
func TestARemovalDoesNotBlockThatOfADeadNode(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 3}, func(t *testing.T, c *Cluster) {
		w := c.StartWorkload(1)
		c.Node("n3").Kill()
		for _, name := range []string{"n2", "n3"} {
			time.Sleep(15 * time.Second)
			c.Must(c.Admin.RemoveNode(t.Context(), name))
		}
		c.Await("both removals", Patience, func() error {
			if nodes := c.Map().Nodes; len(nodes) > 1 {
				return fmt.Errorf("the members are %v", nodes)
			}
			return nil
		})
		w.Finish()
	})
}
