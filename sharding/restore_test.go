package sharding_test

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// checkHoldsAsIn checks that nodes have all the replicas that they had in an earlier map.
func (c *simCluster) checkHoldsAsIn(before *sharding.Map, nodes ...sharding.NodeID) {
	c.t.Helper()
	for _, g := range c.m.Groups {
		for _, id := range before.GroupOf(g.Range.First).Replicas {
			if slices.Contains(nodes, id) && !g.Holds(id) {
				c.t.Fatalf("%s lacks shard %d: %s", id, g.Shard, describe(c.m))
			}
		}
	}
}

func TestLostNodesReturnOneAfterTheOther(t *testing.T) {
	for seed := range 24 {
		c := foundSim(t, uint64(seed), 7+seed%7, []int{3, 5}[seed/12], layouts[seed%6], true)
		before, first, second := c.m, c.m.Nodes[0].ID, c.m.Nodes[1+seed%5].ID
		c.lose(first)
		c.lose(second)
		c.now.Lost = []sharding.NodeID{second}
		c.finishMoves()
		if c.layout == "" { // with zones, a replica may have to wait for the other node
			c.checkHoldsAsIn(before, first)
		}
		c.regain()
		c.checkHoldsAsIn(before, c.m.Active()...)
		c.checkSettled()
	}
}

func TestANodeThatReturnsDrainedGetsItsReplicasLater(t *testing.T) {
	for _, layout := range layouts {
		c := foundSim(t, 1, 7, 3, layout, true)
		before, id := c.m, c.anyNode()
		c.lose(id)
		healed := c.held()[id]
		c.now.Lost, c.now.Drained = nil, []sharding.NodeID{id}
		c.finishMoves()
		c.checkSettled()
		if got := c.held()[id]; got > healed {
			t.Errorf("zones %q: the drained node has %d slots, want at most %d", layout, got, healed)
		}
		c.now.Drained = nil
		c.regain()
		c.checkHoldsAsIn(before, c.m.Active()...)
	}
}
