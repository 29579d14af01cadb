package controller

import (
	"encoding/json"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// growing founds a cluster of three nodes that splits its shards automatically.
func growing(t *testing.T, edit func(*testCluster)) (*testCluster, *Controller) {
	c := startCluster(t, 3)
	c.autoSplit = true
	edit(c)
	controller, stop := c.founded()
	t.Cleanup(stop)
	return c, controller
}

// useShards gives a cluster of three nodes fewer shards before it is founded.
func (c *testCluster) useShards(shards int) {
	var err error
	c.first, err = sharding.Found(1, c.first.Nodes, shards, 3)
	testkit.Must(c.t, err)
	maps.DeleteFunc(c.rafts, func(s sharding.Shard, _ []sharding.NodeID) bool { return int(s) > shards })
}

// settlesWith checks the number of shards after some time, and that nothing is left to do.
func (c *testCluster) settlesWith(shards int) {
	c.t.Helper()
	time.Sleep(2 * time.Minute)
	if got, missing := len(c.catalogue.Map().Groups), c.placed(); got != shards || missing != "" {
		c.t.Fatalf("%d shards, want %d; %s", got, shards, missing)
	}
}

func TestShardsSplitWhenNodesJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(*testCluster) {})
		c.settlesWith(6)
		for i := 4; i <= 7; i++ {
			testkit.Must(t, controller.addNode(t.Context(), c.newNode(i).Addr))
		}
		c.settlesWith(14)
		if c.maxMoves < 2 {
			t.Error("the shards moved one at a time")
		}
	})
}

func TestANodeThatReplacesAnotherSplitsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(c *testCluster) { c.commitTime = time.Second })
		testkit.Must(t, controller.admitNode(t.Context(), wire.NodeRequest{Op: wire.NodeReplace, Node: "n2", Addr: c.newNode(4).Addr}))
		c.settlesWith(6)
	})
}

// A shard of 20 GiB becomes four of 5 GiB: sizes from before a split don't lead to another one.
func TestLargeShardsSplit(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c, _ := growing(t, func(*testCluster) {})
		large := c.first.Group(2).Range
		c.set(func() {
			c.bytes = func(r sharding.Range) uint64 {
				if large.Contains(r.First) {
					return 20 << 30 * uint64(r.Slots()) / uint64(large.Slots())
				}
				return sharding.SplitBytes
			}
		})
		time.Sleep(5 * surveyEvery)
		c.settlesWith(9)
	})
}

func TestShardsGrowOnceEachNodeHasFour(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(*testCluster) {})
		c.set(func() {
			c.bytes = func(r sharding.Range) uint64 { return 1200 << 30 / sharding.Slots * uint64(r.Slots()) }
		})
		time.Sleep(5 * surveyEvery)
		c.settlesWith(12)
		testkit.Must(t, controller.addNode(t.Context(), c.newNode(4).Addr))
		time.Sleep(5 * surveyEvery)
		c.settlesWith(16)
	})
}

func TestSaturatedShardsSplit(t *testing.T) {
	for name, want := range map[string]struct {
		saturated []sharding.Shard
		autoSplit string
		shards    int
	}{
		"all are saturated": {[]sharding.Shard{1, 2}, "", 4},
		"only one is":       {[]sharding.Shard{1}, "", 2},
		"auto_split is off": {[]sharding.Shard{1, 2}, coordinator.AutoSplitOff, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, controller := growing(t, func(c *testCluster) {
					c.useShards(2)
					c.nodes["n3"].autoSplit = want.autoSplit
				})
				report, err := json.Marshal(health.Report{Work: health.Work{Cores: 2, MaxCores: 16}, Saturated: want.saturated})
				testkit.Must(t, err)
				for range 20 {
					testkit.Must(t, controller.ServeReport("n2", report))
					time.Sleep(health.SampleInterval)
				}
				c.settlesWith(want.shards)
			})
		})
	}
}

func TestOneNodeHoldsAutomaticSplitsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(c *testCluster) { c.nodes["n3"].autoSplit = coordinator.AutoSplitOff })
		for i := 4; i <= 5; i++ {
			testkit.Must(t, controller.addNode(t.Context(), c.newNode(i).Addr))
		}
		c.settlesWith(6)
		c.set(func() { c.nodes["n3"].autoSplit = "" })
		c.settlesWith(10)
	})
}

// The setting counts even if the last survey was before the node restarted with it.
func TestAutoSplitIsTurnedOffJustBeforeANodeJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(*testCluster) {})
		time.Sleep(surveyEvery / 2)
		c.set(func() { c.nodes["n3"].autoSplit = coordinator.AutoSplitOff })
		testkit.Must(t, controller.addNode(t.Context(), c.newNode(4).Addr))
		c.settlesWith(6)
	})
}

// The only node with auto_split off restarts, under this leader of the meta group or the previous one.
func TestAutoSplitStaysOffDuringARestart(t *testing.T) {
	for _, down := range []time.Duration{time.Second, 7 * time.Second, 33 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3)
			c.autoSplit, c.nodes["n3"].autoSplit = true, coordinator.AutoSplitOff
			c.useShards(1)
			_, stop := c.founded()
			for range 2 {
				c.set(func() { c.nodes["n3"].silent = true })
				time.Sleep(down)
				c.set(func() { c.nodes["n3"].silent = false })
				c.settlesWith(1)
				c.set(func() { c.nodes["n3"].silent = true })
				stop()
				_, stop = c.run()
			}
			stop()
		})
	}
}

// A receiver that never catches up delays only its own move.
func TestASlowMoveDelaysNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 6)
		controller, stop := c.founded()
		defer stop()
		c.newNode(7).slow = true
		testkit.Must(t, controller.addNode(t.Context(), "n7:7700"))
		testkit.Must(t, controller.addNode(t.Context(), c.newNode(8).Addr))
		time.Sleep(time.Minute)
		m, held := c.catalogue.Map(), 0
		for i := range m.Groups {
			if m.Groups[i].Holds("n8") {
				held++
			}
		}
		if moves := m.Moves(); len(moves) != 1 || moves[0].Adding != "n7" || held < 4 {
			t.Errorf("n8 has %d replicas beside the moves %v, want at least 4 beside one to n7", held, moves)
		}
	})
}

func TestShardsWithManySessionsMoveAndSplitLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, controller := growing(t, func(c *testCluster) {
			c.bytes = func(sharding.Range) uint64 { return 1 }
			c.busy, c.unsplit = true, "too many sessions"
		})
		if _, err := controller.SplitShard(t.Context(), 1); !errors.Is(err, kv.ErrBusy) {
			t.Errorf("got %v, want busy", err)
		}
		testkit.Must(t, controller.addNode(t.Context(), c.newNode(4).Addr))
		c.settlesWith(6)
		replace := wire.NodeRequest{Op: wire.NodeReplace, Node: "n2", Addr: c.newNode(5).Addr}
		testkit.Must(t, controller.admitNode(t.Context(), replace))
		c.settlesWith(6)
		if c.catalogue.Map().HoldsAny("n2") {
			t.Error("the replaced node still has shards")
		}
		c.set(func() { c.busy, c.unsplit = false, "" })
		c.settlesWith(8)
	})
}
