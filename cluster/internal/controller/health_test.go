package controller

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const testHealAfter = 2 * time.Minute

// healFor lets a new leader of the meta group work for a while. Each shard has 1 GiB.
func (c *testCluster) healFor(d time.Duration) {
	c.bytes = func(sharding.Range) uint64 { return 1 << 30 }
	cfg := c.config()
	cfg.HealAfter, cfg.KeepSlowNodes = testHealAfter, true
	_, stop := c.runWith(cfg)
	time.Sleep(d)
	stop()
}

func (c *testCluster) expectNode(id sharding.NodeID, want health.Condition, wantReplicas bool) {
	c.t.Helper()
	got, replicas := c.catalogue.Health().Condition(id), c.catalogue.Map().HoldsAny(id)
	if got != want || replicas != wantReplicas {
		c.t.Fatalf("%s is %s, has replicas: %v; want %s, %v", id, got, replicas, want, wantReplicas)
	}
}

func TestOnlyObservedDowntimeCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4)
		c.healFor(time.Minute)
		c.nodes["n3"].silent = true
		c.healFor(testHealAfter / 2)
		time.Sleep(24 * time.Hour) // the whole cluster is off
		c.healFor(testHealAfter / 4)
		c.expectNode("n3", health.Down, true)
		for range 12 {
			c.healFor(testHealAfter / 10)
		}
		c.expectNode("n3", health.Lost, false)
		c.nodes["n3"].silent = false
		c.healFor(time.Minute)
		c.expectNode("n3", health.Healthy, true)
		if missing := c.placed(); missing != "" {
			t.Error(missing)
		}
	})
}

func TestANodeWithAnEmptiedDirectoryIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4)
		c.healFor(time.Minute)
		c.nodes["n3"].Storage++
		c.healFor(2 * testHealAfter)
		c.expectNode("n3", health.Lost, false)
	})
}

// Three of eight nodes die at once, and the others have room for one more replica each.
func TestRebuildingLeavesRoomOnDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 8)
		c.healFor(time.Minute)
		c.first = c.catalogue.Map() // in copysets; only later replicas fill the disks
		for _, node := range c.nodes {
			node.disk = coordinator.DiskStatus{Size: 10 << 30, Room: 7 << 29}
			node.fills = true
		}
		for _, id := range []sharding.NodeID{"n3", "n6", "n8"} {
			c.nodes[id].silent = true
		}
		c.healFor(3 * testHealAfter)
		gained := 0
		for id, node := range c.nodes {
			if disk, _ := c.diskOf(node); disk.Room < disk.Size/5 {
				t.Errorf("%s has only %d MiB left", id, disk.Room>>20)
			} else if disk.Room < node.disk.Room {
				gained++
			}
		}
		if gained == 0 {
			t.Error("no replica was rebuilt")
		}
	})
}

func TestAShardWithoutALeaderDelaysNoOtherRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4)
		c.healFor(time.Minute)
		c.nodes["n3"].silent = true
		first := slices.IndexFunc(c.first.Groups, func(g sharding.Group) bool { return g.Holds("n3") })
		c.leaderless = c.first.Groups[first].Shard
		c.healFor(2 * testHealAfter)
		for _, g := range c.catalogue.Map().Groups {
			if g.Moving() || g.Holds("n3") != (g.Shard == c.leaderless) {
				t.Errorf("shard %d has no leader, and there is %+v", c.leaderless, g)
			}
		}
	})
}

func TestSwitchingTheSlowPolicyOffReleasesOnlySlowNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5)
		controller, stop := c.founded()
		testkit.Must(t, controller.drainNode(t.Context(), "n2", true))
		stop()
		slow := c.catalogue.Health().With("n3", health.Node{Slow: health.Slowness{Cause: health.Disk}})
		_, err := controller.decide(t.Context(), catalogue.AppendHealth(nil, slow))
		testkit.Must(t, err)
		c.healFor(time.Second)
		c.expectNode("n2", health.Drained, true)
		c.expectNode("n3", health.Healthy, true)
	})
}
