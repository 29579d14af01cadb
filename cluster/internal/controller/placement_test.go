package controller

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func (c *Controller) addNode(ctx context.Context, addr string) error {
	return c.admitNode(ctx, wire.NodeRequest{Op: wire.NodeAdd, Addr: addr})
}

// founded starts a controller and waits until it has founded the cluster.
func (c *testCluster) founded() (_ *Controller, stop func()) {
	c.t.Helper()
	controller, stop := c.run()
	time.Sleep(time.Minute)
	if missing := c.placed(); missing != "" {
		c.t.Fatal(missing)
	}
	return controller, stop
}

// A node joins while the meta group changes its leader repeatedly. Each leader continues where the
// last one stopped.
func TestTheNextLeaderContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		c.newNode(4)
		const calls = 9 // one more than are needed to inspect all shards and take a step
		c.set(func() { c.term = calls })
		testkit.Must(t, controller.addNode(t.Context(), "n4:7700"))
		leaders := 0
		for ; c.placed() != ""; leaders++ {
			if leaders == 100 {
				t.Fatalf("after %d leaders: %s", leaders, c.placed())
			}
			stop()
			c.set(func() { c.term = calls })
			_, stop = c.run()
			time.Sleep(10 * time.Second)
		}
		stop()
		if leaders == 0 { // how many are needed depends on how the parallel moves interleave
			t.Error("the first leader finished all moves")
		}
	})
}

// Nodes leave until a shard can have fewer replicas: then one is removed, and none added.
func TestNodeLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 5)
		controller, stop := c.founded()
		defer stop()
		for _, id := range []sharding.NodeID{"n5", "n4", "n1"} {
			testkit.Must(t, controller.decideNodes(t.Context(), catalogue.AppendRemoveNode(nil, id, "")))
			time.Sleep(time.Minute)
			if missing := c.placed(); missing != "" {
				t.Errorf("without %s: %s", id, missing)
			}
			if _, ok := c.catalogue.Map().Node(id); ok {
				t.Errorf("%s is still in the map", id)
			}
		}
	})
}

// A move waits for an unreachable node until abandonAfter has passed, and continues if the node
// returns before.
func TestMovesAreCancelled(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		controller, stop := c.founded()
		defer stop()
		fourth := c.newNode(4)
		fourth.slow = true
		testkit.Must(t, controller.addNode(t.Context(), fourth.Addr))
		moving := func(silent bool, after time.Duration, want bool) {
			t.Helper()
			c.set(func() { fourth.silent = silent })
			time.Sleep(after)
			synctest.Wait() // other timers may fire at the same instant
			if g := c.catalogue.Map().Moving(); (g != nil) != want {
				t.Errorf("%v after n4 was silent: %v, moving: %+v, want %v", after, silent, g, want)
			}
		}
		moving(false, time.Hour, true)
		moving(true, abandonAfter-time.Second, true)
		moving(false, time.Second, true)
		moving(true, abandonAfter-time.Second, true)
		moving(true, 2*time.Second+lastRetry, false)
		moving(true, time.Hour, false)
		c.set(func() { fourth.slow = false })
		moving(false, time.Minute, false)
		if missing := c.placed(); missing != "" {
			t.Errorf("after n4 returned: %s", missing)
		}
	})
}

func TestReplicasMoveOnlyToNodesWithRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shardBytes = 1 << 30
		c := startCluster(t, 3)
		c.bytes = func(sharding.Range) uint64 { return shardBytes }
		controller, stop := c.founded()
		defer stop()
		fourth := c.newNode(4)
		fourth.slow, fourth.disk = true, coordinator.DiskStatus{State: coordinator.DiskLow, Size: 10 * shardBytes, Room: shardBytes / 2}
		testkit.Must(t, controller.addNode(t.Context(), fourth.Addr))
		moving := func(state coordinator.DiskState, room int64, want bool) {
			t.Helper()
			c.set(func() { fourth.disk.State, fourth.disk.Room = state, room })
			time.Sleep(time.Minute)
			if g := c.catalogue.Map().Moving(); (g != nil) != want {
				t.Errorf("with a disk that is %s and has room for %d bytes, moving: %+v, want %v", state, room, g, want)
			}
		}
		moving(coordinator.DiskLow, shardBytes/2, false)
		moving(coordinator.DiskOK, 2*shardBytes, false) // it would fit, but leave too little
		moving(coordinator.DiskOK, 4*shardBytes, true)
		moving(coordinator.DiskExhausted, 0, false)
		c.set(func() { fourth.slow = false })
		moving(coordinator.DiskOK, 9*shardBytes, false)
		if missing := c.placed(); missing != "" {
			t.Errorf("after n4 got room: %s", missing)
		}
	})
}

func TestTheReplicasOfALeavingNodeOnlyHaveToFit(t *testing.T) {
	withCluster(t, 7, func(t *testing.T, c *testCluster) {
		for _, node := range c.nodes {
			node.disk = coordinator.DiskStatus{Size: 100 << 30, Room: 3 << 29}
		}
		c.decide(catalogue.AppendRemoveNode(nil, "n6", ""))
		c.healFor(5 * time.Minute)
		if c.catalogue.Map().HoldsAny("n6") {
			t.Error("n6 still has replicas")
		}
	})
}
