package sharding_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// layouts are the zones of joining nodes: none, one, three, two, four, and three uneven ones.
var layouts = []string{"", "a", "abc", "ab", "abcd", "aabc"}

// withoutCopysets returns a map as released programs see it. They plan as this one does without copysets.
func withoutCopysets(m *sharding.Map) *sharding.Map {
	m = clone(m)
	m.Meta.Range = sharding.Range{}
	return m
}

// gaveUp reports whether gathering has run into its limit.
func (c *simCluster) gaveUp() bool { return len(validMap(c.t)(c.m.WithCopysets()).Plan(c.now)) > 0 }

// checkSettled checks what holds for every cluster whose moves have ended.
func (c *simCluster) checkSettled() {
	c.t.Helper()
	if moves := withoutCopysets(c.m).Plan(c.now); len(moves) > 0 {
		c.t.Fatalf("the load is uneven, and released commands wait for %v: %+v, %s", moves, c.now, describe(c.m))
	}
	if len(c.now.Lost)+len(c.now.Drained) > 0 {
		return
	}
	settled(c.t, c.m)
	if c.layout != "" {
		zoned(c.t, c.m, c.now.Zones)
	}
}

// checkSets checks a cluster whose zones allow disjoint sets. If it has spare nodes, single replicas may link their set to
// a few others for the sake of an even load.
func (c *simCluster) checkSets() {
	c.t.Helper()
	nodes, size := len(c.m.Nodes), c.m.Replicas
	perZone := make(map[string]int)
	for _, id := range c.m.Active() {
		perZone[c.now.Zones[id]]++
	}
	for _, n := range perZone {
		if len(perZone) > 1 && (len(perZone) != size || n*size != nodes) {
			return
		}
	}
	if c.gaveUp() {
		c.t.Fatalf("gathering has not ended by itself: %s", describe(c.m))
	}
	if nodes < size {
		return
	}
	sets, want := c.sets(), slices.Repeat([]int{size}, nodes/size)
	want[len(want)-1] += nodes % size
	if !slices.Equal(sets, want) && (nodes%size == 0 || len(sets) < len(want)-max(2, nodes%size)) {
		c.t.Fatalf("%d nodes form sets of %v, want %v: %s", nodes, sets, want, describe(c.m))
	}
}

// checkLeaders checks that no node leads more than twice a copyset's share of the keys. If leaders are spread, the
// limit is twice a node's share, or a single shard.
func (c *simCluster) checkLeaders() {
	c.t.Helper()
	gathered, spread := make(map[sharding.NodeID]int), make(map[sharding.NodeID]int)
	orders := c.m.Succession()
	for _, g := range c.m.Groups {
		gathered[orders[g.Shard][0]] += g.Range.Slots()
		spread[g.Replicas[0]] += g.Range.Slots()
	}
	share := sharding.Slots / float64(len(c.m.Nodes))
	widest, _ := c.m.Widest()
	for _, id := range c.m.Active() {
		if float64(gathered[id]) > 2*share*float64(c.m.Replicas) || spread[id] > max(int(2*share), c.m.Group(widest).Range.Slots()) {
			c.t.Fatalf("%s leads %d slots, or %d if leaders are spread: %s", id, gathered[id], spread[id], describe(c.m))
		}
	}
}

// growOneByOne compares each size with a cluster that uses no copysets.
func growOneByOne(t *testing.T, nodes, replicas int, layout string) {
	grouped, scattered := foundSim(t, 1, 1, replicas, layout, true), foundSim(t, 1, 1, replicas, layout, false)
	for len(grouped.m.Nodes) < nodes {
		grouped.add(1)
		scattered.add(1)
		grouped.checkSettled()
		grouped.checkSets()
		if layout != "aabc" {
			grouped.checkLeaders()
		}
		if grouped.moved > 2*scattered.moved {
			t.Fatalf("growing to %d nodes has copied all keys %.1f times, without copysets %.1f times", len(grouped.m.Nodes), grouped.moved, scattered.moved)
		}
	}
	t.Logf("copied %.2f times as much as without copysets; %d instead of %d pairs share a shard",
		grouped.moved/scattered.moved, grouped.pairs(), scattered.pairs())
}

func TestGrowingNodeByNode(t *testing.T) {
	for _, replicas := range []int{1, 2, 3, 5} {
		for _, layout := range layouts {
			t.Run(fmt.Sprint(replicas, layout), func(t *testing.T) { growOneByOne(t, 13, replicas, layout) })
		}
	}
}

func TestNewClustersStayEvenWhileTheyGrowAndShrink(t *testing.T) {
	const defaultShards = 1 // the seed: see foundSim
	for founders := 1; founders <= 12; founders++ {
		for _, changes := range [][]int{{1, 1, 1, -1, -1, -1, -1}, {3, 3, -1}, {-1, -1, -1, 2}} {
			c := foundSim(t, defaultShards, founders, 3, "", true)
			for _, change := range changes {
				if change > 0 {
					c.add(change)
				} else if len(c.m.Nodes) > 1 {
					c.remove(c.anyNode(), "")
				}
				c.checkSettled()
				c.checkSets()
				c.checkLeaders()
				if got := c.fullest(); got > 1.2 || len(c.m.Groups) > sharding.ShardsPerNode*c.joined {
					t.Fatalf("%d founders, %v: a node has %.2f times its share of %d shards: %s", founders, changes, got, len(c.m.Groups), describe(c.m))
				}
			}
		}
	}
}

func TestGrowingToTheNodeLimit(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for _, layout := range []string{"", "abc"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			growOneByOne(t, sharding.NodeLimit, 3, layout)
		})
	}
}

// Each seed gives the nodes other names, and ends the moves in another order.
func TestTwelveNodesFormFourSets(t *testing.T) {
	histories := map[string]func(t *testing.T, seed uint64, layout string) *simCluster{
		"founded": func(t *testing.T, seed uint64, layout string) *simCluster {
			return foundSim(t, seed, 12, 3, layout, true)
		},
		"grown one by one": func(t *testing.T, seed uint64, layout string) *simCluster {
			c := foundSim(t, seed, 3, 3, layout, true)
			c.growTo(12)
			return c
		},
		"grown at once": func(t *testing.T, seed uint64, layout string) *simCluster {
			c := foundSim(t, seed, 3, 3, layout, true)
			c.add(9)
			return c
		},
		"regrouped": func(t *testing.T, seed uint64, layout string) *simCluster {
			c := foundSim(t, seed, 3, 3, layout, false)
			c.growTo(12)
			c.regroup()
			c.finishMoves()
			return c
		},
	}
	for name, history := range histories {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(12) {
				c := history(t, seed, []string{"", "abc", "aaaabbbbcccc"}[seed%3])
				c.checkSettled()
				if got := c.pairs(); got != 12 {
					t.Errorf("seed %d: %d pairs share a shard, want 12: %s", seed, got, describe(c.m))
				}
			}
		})
	}
}

// live lets nodes join, leave, fail and be replaced at random.
func (c *simCluster) live(changes int) {
	for range changes {
		switch nodes := len(c.m.Nodes); c.random.IntN(6) {
		case 0:
			c.add(min(1, sharding.NodeLimit-nodes))
		case 1:
			c.add(min(2+c.random.IntN(4), sharding.NodeLimit-nodes))
		case 2:
			if nodes > 1 {
				c.remove(c.anyNode(), "")
			}
		case 3:
			if nodes < sharding.NodeLimit {
				c.replace(c.anyNode())
			}
		case 4:
			c.regroup() // as the controller does when it rebuilds replicas
			c.now.Lost = []sharding.NodeID{c.anyNode()}
			c.finishMoves()
			c.checkSettled()
			c.now.Lost = nil
			c.finishMoves()
		case 5:
			c.now.Drained = []sharding.NodeID{c.anyNode()}
			c.add(min(1, sharding.NodeLimit-nodes))
			c.now.Drained = nil
			c.finishMoves()
		}
		c.checkSettled()
		c.checkSets()
	}
}

func TestSmallClustersKeepTheirCopysets(t *testing.T) {
	for seed := range 24 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			foundSim(t, uint64(seed), 1+seed%11, []int{3, 2, 5, 1}[seed/6], layouts[seed%6], true).live(6)
		})
	}
}

func TestClustersOfEverySizeKeepTheirCopysets(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for nodes := 1; nodes <= sharding.NodeLimit; nodes++ {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			layout, changes := layouts[nodes%6], 6
			if nodes > 32 { // large clusters with uneven zones take many seconds each
				layout, changes = layouts[nodes%3], 1
			}
			c := foundSim(t, uint64(nodes), nodes, []int{3, 2, 3, 5, 1}[nodes%5], layout, true)
			c.checkSettled()
			c.checkSets()
			c.live(changes)
		})
	}
}

// Shards split anywhere, moves are aborted, and some nodes have no zone.
func TestAnyMapCanBeRegrouped(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := rapid.SampledFrom([][]string{{""}, {"a", "b"}, {"a", "b", "c"}, {"a", "b", "c", "d", ""}}).Draw(t, "zones")
		m, zones := randomHistory(t, func(t *rapid.T) string { return rapid.SampledFrom(names).Draw(t, "zone") })
		m = followThePlan(t, validMap(t)(m.WithCopysets()), zones)
		settled(t, m)
		if moves := withoutCopysets(m).Plan(sharding.Situation{Zones: zones}); len(moves) > 0 {
			t.Fatalf("released commands wait for %v: %v, %s", moves, zones, describe(m))
		}
	})
}

func TestAReturningNodeGetsItsOwnShardsBack(t *testing.T) {
	for seed := range uint64(6) {
		c := foundSim(t, seed, 12, 3, layouts[seed%3], true)
		id := c.anyNode()
		mates := c.peers()[id]
		c.now.Lost = []sharding.NodeID{id}
		c.finishMoves()
		rebuilt := c.moved
		c.now.Lost = nil
		c.finishMoves()
		got := c.peers()[id]
		slices.Sort(mates)
		slices.Sort(got)
		if !slices.Equal(got, mates) || c.moved > 2.01*rebuilt {
			t.Errorf("seed %d: the node shares shards with %v, want %v; its loss copied %.2f of the keys, its return %.2f", seed, got, mates, rebuilt, c.moved-rebuilt)
		}
	}
}

// These clusters have spare nodes, and need some strays for an even load.
func TestDrainsAndOutagesMoveNoReplicaOfASettledCluster(t *testing.T) {
	for _, layout := range []string{"ab", "abc", "abcd"} {
		for _, nodes := range []int{7, 14, 16} {
			c := foundSim(t, 0, nodes, 3, layout, true)
			for _, node := range c.m.Nodes {
				one := []sharding.NodeID{node.ID}
				zone := slices.DeleteFunc(c.m.Active(), func(id sharding.NodeID) bool { return c.now.Zones[id] != c.now.Zones[node.ID] })
				for _, now := range []sharding.Situation{{Drained: one}, {Away: one}, {Away: zone}} {
					now.Zones = c.now.Zones
					if moves := c.m.Plan(now); len(moves) > 0 {
						t.Fatalf("%d nodes: got %v, want no move for %+v", nodes, moves, now)
					}
				}
			}
		}
	}
}

func TestSplitsDoNotReshuffleTheCluster(t *testing.T) {
	for _, nodes := range []int{7, 12, 20} {
		c := foundSim(t, 0, nodes, 3, "abcd", true)
		for s := range sharding.Shard(len(c.m.Groups)) {
			c.split(s + 1)
			c.finishMoves()
		}
		c.checkSettled()
		if c.moved > 1 {
			t.Errorf("%d nodes: splitting each shard has moved %.1f of the 3 copies, want at most one", nodes, c.moved)
		}
	}
}

func TestGatheringGivesUp(t *testing.T) {
	c := foundSim(t, 1, 3, 3, "", false)
	c.growTo(9)
	c.regroup()
	mv, _ := nextMove(c.m, nil, nil)
	for range 2 * 3 * (len(c.m.Groups) + 1) {
		if _, ok := nextMove(c.m, nil, nil); !ok {
			t.Fatalf("gave up at epoch %d", c.m.Epoch)
		}
		c.m = validMap(t)(validMap(t)(c.m.WithMove(mv)).WithAbort(mv.Shard))
	}
	if mv, ok := nextMove(c.m, nil, nil); ok {
		t.Errorf("got %v, want no move after two for each replica", mv)
	}
	c.add(3)
	c.checkSets()
}

func TestOnlyScatteredShardsWaitForTheOperator(t *testing.T) {
	c := foundSim(t, 1, 3, 3, "", false)
	c.growTo(5)
	six := validMap(t)(c.m.WithNode(sharding.Node{ID: "sixth"}))
	c.growTo(6)
	for name, want := range map[string]struct {
		m                *sharding.Map
		needs, scattered bool
	}{
		"five nodes":            {found(t, 5, 0, 3), false, false},
		"a sixth has joined":    {six, true, false},
		"it has got its share":  {c.m, true, true},
		"founded with twelve":   {found(t, 12, 0, 3), true, false},
		"founded with ten":      {found(t, 10, 0, 3), true, true},
		"asked to regroup":      {validMap(t)(c.m.WithCopysets()), false, true},
		"shards without a copy": {found(t, 6, 0, 1), false, false},
	} {
		if needs, scattered := want.m.NeedsCopysets(), want.m.Scattered(); needs != want.needs || scattered != want.scattered {
			t.Errorf("%s: needs copysets: %t, scattered: %t; want %t and %t", name, needs, scattered, want.needs, want.scattered)
		}
	}
}
