package controller

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func (c *testCluster) expectScattered(when string, want bool) {
	c.t.Helper()
	if missing := c.placed(); missing != "" {
		c.t.Fatalf("%s: %s", when, missing)
	}
	if m := c.catalogue.Map(); m.Scattered() != want {
		c.t.Fatalf("%s: got %+v, want scattered shards: %t", when, m.Groups, want)
	}
}

// join adds a node, and lets a new leader of the meta group place the shards.
func (c *testCluster) join(node *testNode) {
	c.nodes[node.ID] = node
	c.decide(catalogue.AppendAddNode(nil, node.Node))
	c.healFor(time.Minute)
}

func TestANewClusterIsFoundedInCopysets(t *testing.T) {
	withCluster(t, 10, func(_ *testing.T, c *testCluster) { c.expectScattered("after the founding", false) })
}

func TestASmallClusterGrowsInCopysets(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.autoSplit = true
		for i := 4; i <= 9; i++ {
			c.join(c.newNode(i))
			c.expectScattered("while it grows", false)
		}
	})
}

func TestAMigrationAloneMovesNoData(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 7)
		c.foundAt(codec.CopysetsVersion - 1)
		testkit.Must(t, new(Controller).Init(c.config()).Migrate(t.Context(), c.first))
		_, stop := c.run()
		time.Sleep(time.Hour)
		stop()
		if version, epoch := c.catalogue.Version(), c.catalogue.Map().Epoch; version < codec.CopysetsVersion || epoch != c.first.Epoch {
			t.Fatalf("got version %d and epoch %d, want an upgrade and the first map", version, epoch)
		}
		c.join(c.newNode(8))
		c.expectScattered("after a node has joined", true)
		testkit.Must(t, new(Controller).Init(c.config()).regroup(t.Context()))
		c.healFor(time.Minute)
		c.expectScattered("after regrouping", false)
	})
}

func TestHealingNeverUsesUpTheMovesForGathering(t *testing.T) {
	testkit.SkipIfShort(t)
	withCluster(t, 9, func(_ *testing.T, c *testCluster) {
		for range 12 {
			c.nodes["n7"].silent = true
			c.healFor(2 * testHealAfter)
			c.nodes["n7"].silent = false
			c.healFor(time.Minute)
			c.expectScattered("after a node has returned", false)
		}
	})
}

// Three nodes join together, and one of them has no room.
func TestAFullDiskCausesNoEndlessMoves(t *testing.T) {
	for _, full := range []sharding.NodeID{"n10", "n11", "n12"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 6)
			c.first, _ = sharding.Found(1, c.first.Nodes, 5, 3) // so a shard can begin to move before its plan involves the full node
			maps.DeleteFunc(c.rafts, func(s sharding.Shard, _ []sharding.NodeID) bool { return c.first.Group(s) == nil })
			c.healFor(time.Minute)
			for i := 10; i <= 12; i++ {
				node := c.newNode(i)
				c.nodes[node.ID] = node
				c.decide(catalogue.AppendAddNode(nil, node.Node))
			}
			c.nodes[full].disk = coordinator.DiskStatus{State: coordinator.DiskLow, Size: 1 << 40, Room: 1}
			_, stop := c.run()
			defer stop()
			time.Sleep(time.Minute)
			before := c.catalogue.Map().Epoch
			time.Sleep(time.Minute)
			if after := c.catalogue.Map().Epoch; after != before {
				t.Errorf("%s is full: the map has changed %d more times", full, after-before)
			}
			c.set(func() { c.nodes[full].disk.Room = 1 << 39 })
			time.Sleep(time.Minute)
			if missing := c.placed(); missing != "" || !c.catalogue.Map().HoldsAny(full) {
				t.Errorf("%s has room again, but no replica, or moves are left: %s", full, missing)
			}
		})
	}
}
