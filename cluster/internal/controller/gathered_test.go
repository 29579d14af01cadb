package controller

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func (c *testCluster) lose(id sharding.NodeID) {
	c.t.Helper()
	c.nodes[id].silent = true
	c.healFor(2 * testHealAfter)
	c.expectNode(id, health.Lost, false)
}

// Different leaders heal the node and see it return.
func TestAReturningNodeUndoesItsHeal(t *testing.T) {
	withCluster(t, 7, func(t *testing.T, c *testCluster) {
		for _, id := range []sharding.NodeID{"n2", "n4", "n7"} {
			before := c.catalogue.Map()
			c.lose(id)
			c.nodes[id].silent = false
			c.healFor(time.Minute)
			for _, g := range c.catalogue.Map().Groups {
				earlier, want := before.Group(g.Shard), uint64(0)
				if earlier.Holds(id) {
					want = 2
				}
				joined := slices.ContainsFunc(g.Replicas, func(id sharding.NodeID) bool { return !earlier.Holds(id) })
				if moves := g.Generation - earlier.Generation; moves != want || joined {
					t.Errorf("%s: shard %d is on %v after %d moves, want %v after %d", id, g.Shard, g.Replicas, moves, earlier.Replicas, want)
				}
			}
			if c.catalogue.BeforeHeal() != nil {
				t.Errorf("%s has returned, but the earlier map is kept", id)
			}
		}
	})
}

func TestASplitEndsGathering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 7)
		controller, stop := c.founded()
		defer stop()
		_, err := controller.SplitShard(t.Context(), 1)
		testkit.Must(t, err)
		time.Sleep(time.Minute)
		if !c.catalogue.Map().Gathered() {
			t.Error("the cluster is still gathering")
		}
	})
}

func TestAnHeirCausesNoGathering(t *testing.T) {
	withCluster(t, 7, func(t *testing.T, c *testCluster) {
		heir := c.newNode(8)
		c.nodes[heir.ID] = heir
		testkit.Must(t, new(Controller).Init(c.config()).replaceNode(t.Context(), "n3", heir.Addr, heir.Node))
		c.healFor(time.Minute)
		if m := c.catalogue.Map(); !m.Gathered() || m.HoldsAny("n3") || c.placed() != "" {
			t.Errorf("got %+v, want a gathered map without n3", m)
		}
	})
}

// Released commands wait until the load is even, also while a node is lost.
func TestChangesOfAHealedClusterEvenOutTheLoad(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *testCluster){
		"split": func(t *testing.T, c *testCluster) {
			_, err := new(Controller).Init(c.config()).SplitShard(t.Context(), 1)
			testkit.Must(t, err)
		},
		"replace": func(t *testing.T, c *testCluster) {
			node := c.nodes["n2"]
			node.Storage++
			testkit.Must(t, new(Controller).Init(c.config()).replaceNode(t.Context(), node.ID, node.Addr, node.Node))
		},
		"add": func(_ *testing.T, c *testCluster) { c.join(c.newNode(7)) },
	} {
		withCluster(t, 6, func(t *testing.T, c *testCluster) {
			c.lose("n6")
			change(t, c)
			c.healFor(time.Minute)
			released := *c.catalogue.Map()
			released.Meta.Range = sharding.Range{}
			if moves := released.Plan(sharding.Situation{Lost: []sharding.NodeID{"n6"}}); len(moves) > 0 {
				t.Errorf("%s: they wait for %v", name, moves)
			}
		})
	}
}
