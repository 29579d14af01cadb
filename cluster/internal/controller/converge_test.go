package controller

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// withCluster runs a test in virtual time, with a founded cluster that has no controller yet.
func withCluster(t *testing.T, nodes int, test func(*testing.T, *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodes)
		c.healFor(time.Minute)
		test(t, c)
	})
}

func (c *testCluster) decide(command []byte) {
	c.t.Helper()
	_, err := new(Controller).Init(c.config()).decide(c.t.Context(), command)
	testkit.Must(c.t, err)
}

// beginMove begins to move the shard that is on n1, n2 and n3 from n2 to n4. Its receiver already votes.
func (c *testCluster) beginMove() sharding.Shard {
	c.t.Helper()
	m := c.catalogue.Map()
	s := m.Groups[slices.IndexFunc(m.Groups, func(g sharding.Group) bool { return g.Holds("n1") && g.Holds("n2") && g.Holds("n3") })].Shard
	c.decide(catalogue.AppendMove(nil, m.Epoch, sharding.Move{Shard: s, Adding: "n4", Removing: "n2"}))
	c.rafts[s] = append(c.rafts[s], "n4")
	return s
}

// With no pause between its processes, the node is always reachable.
func TestANodeInACrashLoopIsLost(t *testing.T) {
	for _, pause := range []time.Duration{0, 12 * time.Second} {
		withCluster(t, 4, func(_ *testing.T, c *testCluster) {
			n3 := c.nodes["n3"]
			go func() {
				for began := time.Now(); time.Since(began) < 2*testHealAfter; {
					time.Sleep(time.Second)
					c.set(func() { n3.silent = true })
					time.Sleep(pause)
					c.set(func() { n3.silent, n3.crashes = false, n3.crashes+1 })
				}
			}()
			c.healFor(testHealAfter / 2)
			c.expectNode("n3", health.Down, true)
			for range 8 {
				c.healFor(testHealAfter / 4)
			}
			c.expectNode("n3", health.Lost, false)
			epoch := c.catalogue.Map().Epoch
			for range 8 {
				c.healFor(5 * time.Second)
			}
			if changes := c.catalogue.Map().Epoch - epoch; changes > 0 {
				c.t.Errorf("new leaders changed the map %d times while n3 was lost, want no move", changes)
			}
			c.set(func() { n3.crashes, n3.restarted = 0, true })
			c.healFor(time.Minute)
			c.expectNode("n3", health.Healthy, false)
			n3.restarted = false
			c.healFor(time.Minute)
			c.expectNode("n3", health.Healthy, true)
		})
	}
}

// Until it counts as down, such a node takes over the meta group at each start, so all terms are short.
func TestAShortTermNoticesACrashLoop(t *testing.T) {
	withCluster(t, 4, func(_ *testing.T, c *testCluster) {
		c.nodes["n3"].crashes = 5
		c.healFor(placeTick * 3 / 2)
		c.expectNode("n3", health.Down, true)
	})
}

func TestCrashesOfMostNodesAreBlamedOnNone(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.nodes["n2"].crashes, c.nodes["n3"].crashes = 5, 5
		c.healFor(time.Minute)
		c.expectNode("n3", health.Healthy, true)
	})
}

// Each operation is in progress when n3 dies. Its shards wait for n3 as long as they are to keep it.
func TestNoOperationKeepsReplicasOnADeadNode(t *testing.T) {
	testkit.SkipIfShort(t)
	operations := map[string]func(*testCluster){
		"move":    func(c *testCluster) { c.beginMove() },
		"remove":  func(c *testCluster) { c.decide(catalogue.AppendRemoveNode(nil, "n2", "")) },
		"replace": func(c *testCluster) { c.decide(catalogue.AppendReplaceNode(nil, "n3", 33, "n3:7700")) },
		"drain": func(c *testCluster) {
			testkit.Must(c.t, new(Controller).Init(c.config()).drainNode(c.t.Context(), "n4", true))
		},
		"split": func(c *testCluster) {
			_, err := new(Controller).Init(c.config()).SplitShard(c.t.Context(), 1)
			testkit.Must(c.t, err)
		},
	}
	for name, begin := range operations {
		for _, removed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, removed=%v", name, removed), func(t *testing.T) {
				withCluster(t, 4, func(t *testing.T, c *testCluster) {
					c.nodes["n5"] = c.newNode(5)
					c.decide(catalogue.AppendAddNode(nil, c.nodes["n5"].Node))
					begin(c)
					c.nodes["n3"].silent = true
					c.waits = func(g *sharding.Group) bool {
						if g.Adding != "" && !slices.Contains(c.rafts[g.Shard], g.Adding) {
							c.rafts[g.Shard] = append(slices.Clone(c.rafts[g.Shard]), g.Adding)
						}
						return g.Holds("n3") && g.Removing != "n3"
					}
					if removed {
						c.decide(catalogue.AppendRemoveNode(nil, "n3", ""))
					}
					c.healFor(3 * testHealAfter)
					if m := c.catalogue.Map(); m.HoldsAny("n3") || m.Moving() != nil || m.Splitting() != nil || len(m.Active()) < len(m.Nodes) {
						t.Errorf("the cluster has not converged: %+v", m)
					}
				})
			})
		}
	}
}

func TestAStalledMoveLeavesItsNodesToOtherShards(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.leaderless = c.beginMove()
		c.nodes["n3"].silent = true
		c.healFor(2 * testHealAfter)
		for _, g := range c.catalogue.Map().Groups {
			if g.Holds("n3") && g.Shard != c.leaderless {
				t.Errorf("shard %d is still on n3", g.Shard)
			}
		}
	})
}

// The receiver of a cancelled move drops its replica.
func TestAMoveIsNotCancelledWhileItsReceiverIsNeeded(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		s := c.beginMove()
		c.nodes["n4"].slow = true
		c.nodes["n4"].disk = coordinator.DiskStatus{State: coordinator.DiskExhausted, Size: 1}
		expectMove := func(when string, want bool) {
			t.Helper()
			c.healFor(time.Minute)
			if g := c.catalogue.Map().Group(s); g.Moving() != want {
				t.Fatalf("%s: got %+v, want a move: %v", when, g, want)
			}
		}
		c.leaderless = s
		expectMove("without a leader", true)
		c.leaderless, c.nodes["n3"].silent = math.MaxUint32, true
		expectMove("with three of four voters", true)
		c.nodes["n3"].silent = false
		expectMove("with all voters", false)
	})
}

func TestHealingSparesADrainedNode(t *testing.T) {
	withCluster(t, 6, func(t *testing.T, c *testCluster) {
		testkit.Must(t, new(Controller).Init(c.config()).drainNode(t.Context(), "n4", true))
		c.nodes["n3"].silent = true
		c.healFor(2 * testHealAfter)
		c.expectNode("n3", health.Lost, false)
		for _, g := range c.catalogue.Map().Groups {
			if g.Holds("n4") && !c.first.Group(g.Shard).Holds("n4") {
				t.Errorf("n4 got shard %d", g.Shard)
			}
		}
	})
}

func TestADamagedShardDoesNotBeginToSplit(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.autoSplit, c.nodes["n3"].damaged = true, true
		c.bytes = func(sharding.Range) uint64 { return 2 * sharding.SplitBytes }
		controller, stop := c.founded()
		defer stop()
		_, err := controller.SplitShard(t.Context(), 1)
		if shards := len(c.catalogue.Map().Groups); shards > len(c.first.Groups) || err == nil || !strings.Contains(err.Error(), "n3 is damaged") {
			t.Errorf("got %d shards and %v, want no split", shards, err)
		}
		c.set(func() { c.nodes["n3"].damaged = false })
		time.Sleep(time.Minute)
		if len(c.catalogue.Map().Groups) == len(c.first.Groups) {
			t.Error("no shard has split after the repair")
		}
	})
}

func TestAFailingDiskGetsNoReplicas(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		n4 := c.newNode(4)
		c.nodes["n4"], n4.slow = n4, true
		c.decide(catalogue.AppendAddNode(nil, n4.Node))
		c.healFor(time.Minute)
		c.expectNode("n4", health.Healthy, true)
		n4.failing = "bad table"
		c.healFor(time.Minute)
		c.expectNode("n4", health.Healthy, false)
	})
}

// A split cannot be cancelled, so it must not begin in the moment before a new leader's first roll call either.
func TestANewLeaderSplitsNoShardOfANodeInACrashLoop(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.nodes["n3"].crashes = 5
		c.healFor(time.Minute)
		c.expectNode("n3", health.Down, true)
		_, err := new(Controller).Init(c.config()).SplitShard(t.Context(), 1)
		if !errors.Is(err, kv.ErrUnavailable) || !strings.Contains(err.Error(), "counts as down") {
			t.Errorf("the split returned %v, want that n3 counts as down", err)
		}
	})
}
