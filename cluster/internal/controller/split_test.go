package controller

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// wantChild checks the record of a shard that was split off another one.
func (c *testCluster) wantChild(s, parent sharding.Shard) {
	c.t.Helper()
	if g := c.catalogue.Map().Group(s); g == nil || g.Parent != parent || g.Born != splitAt || len(g.Replicas) != 3 {
		c.t.Errorf("shard %d is %+v, want a child of %d with three replicas", s, g, parent)
	}
}

// A node joins and two shards split while the meta group changes its leader repeatedly. Each leader
// continues where the last one stopped.
func TestTheNextLeaderFinishesASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		_, stop := c.founded()
		stop()
		// Requests go to a controller that places no shards. One that runs could begin a move after the test has
		// read the map, and then refuse the split.
		controller := new(Controller).Init(c.config())
		c.newNode(4)
		testkit.Must(t, controller.addNode(t.Context(), "n4:7700"))
		splits := []sharding.Shard{2, 7} // the second one splits the child of the first
		for leaders := 0; len(splits) > 0 || c.placed() != ""; leaders++ {
			if leaders == 100 {
				t.Fatalf("after %d leaders: %s", leaders, c.placed())
			}
			if len(splits) > 0 && c.catalogue.Map().Moving() == nil && c.catalogue.Map().Splitting() == nil {
				if _, err := controller.SplitShard(t.Context(), splits[0]); err != nil {
					t.Fatal(err)
				}
				splits = splits[1:]
			}
			c.set(func() { c.term = 3 + leaders })
			_, stop = c.run()
			time.Sleep(10 * time.Second)
			stop()
			c.set(func() { c.term = 100 })
		}
		c.wantChild(7, 2)
		c.wantChild(8, 7)
	})
}

// A split waits for its shard for an hour. Meanwhile, other shards move, and buckets are deleted after it.
func TestAWaitingSplitDelaysNoMoves(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		_, err := controller.decide(t.Context(), catalogue.AppendCreateBucket(nil, "b"))
		testkit.Must(t, err)
		c.set(func() { c.unsplit = "waiting for a voter" })
		child, err := controller.SplitShard(t.Context(), 1)
		testkit.Must(t, err)
		if _, err := controller.SplitShard(t.Context(), 2); err == nil || !strings.Contains(err.Error(), "shard 1 is splitting") {
			t.Errorf("a second split: %v", err)
		}
		c.newNode(4)
		testkit.Must(t, controller.addNode(t.Context(), "n4:7700"))
		_, err = controller.decide(t.Context(), catalogue.AppendDeleteBucket(nil, "b", 0))
		testkit.Must(t, err)
		time.Sleep(time.Hour)
		m := c.catalogue.Map()
		if g := m.Splitting(); g == nil || g.Shard != 1 || g.Child != child || g.Holds("n4") {
			t.Errorf("shard 1 is %+v, want it to wait where it was", m.Group(1))
		}
		if len(m.Plan(sharding.Situation{})) > 0 || m.Moving() != nil || !m.HoldsAny("n4") {
			t.Errorf("n4 has no shards, or not enough: %+v", m.Groups)
		}
		if left, err := c.catalogue.Dropping(); err != nil || len(left) != 1 || len(left[0].Shards) != 1 {
			t.Errorf("the deleted bucket is still in %+v, %v, want shard 1", left, err)
		}
		c.set(func() { c.unsplit = "" })
		time.Sleep(time.Minute)
		if missing := c.placed(); missing != "" {
			t.Error(missing)
		}
		c.wantChild(child, 1)
		if left, err := c.catalogue.Dropping(); err != nil || len(left) != 0 || c.drops[child] != 1 {
			t.Errorf("the deleted bucket is still in %+v, %v; the child has dropped it %d times", left, err, c.drops[child])
		}
	})
}

// A split does not begin while a node of the shard is in trouble, and names that node.
func TestSplitsWaitForAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		refused := func(want string) {
			t.Helper()
			time.Sleep(time.Minute)
			if _, err := controller.SplitShard(t.Context(), 1); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("a split is refused with %v, want %s", err, want)
			}
		}
		c.set(func() { c.nodes["n3"].silent = true })
		refused("node n3, which has shard 1, is unreachable")
		c.set(func() { c.nodes["n3"].silent, c.nodes["n3"].disk.State = false, coordinator.DiskExhausted })
		refused("the disk of node n3, which has shard 1, is exhausted")
		c.set(func() { c.nodes["n3"].disk.State = coordinator.DiskFull })
		if _, err := controller.SplitShard(t.Context(), 9); err == nil {
			t.Error("a shard that does not exist is split")
		}
		if _, err := controller.SplitShard(t.Context(), 1); err != nil {
			t.Error(err)
		}
	})
}
