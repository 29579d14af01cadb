package sharding_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// repaired makes all possible moves, which end in a random order.
func repaired(t *testing.T, random *rand.Rand, m *sharding.Map, zones sharding.Zones, lost []sharding.NodeID) *sharding.Map {
	t.Helper()
	for range 1000 {
		for _, mv := range m.Plan(sharding.Situation{Zones: zones, Lost: lost}) {
			if slices.Contains(lost, mv.Adding) {
				t.Fatalf("%v, but %v are lost", mv, lost)
			}
			m = validMap(t)(m.WithMove(mv))
		}
		moves := m.Moves()
		if len(moves) == 0 {
			return m
		}
		m = validMap(t)(m.WithMoved(moves[random.IntN(len(moves))].Shard))
	}
	t.Fatalf("the moves don't end: %s", describe(m))
	return nil
}

// Nodes are lost one after another, and then return one after another.
func TestSimulatedLosses(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			m, zones := found(t, 4+random.IntN(7), 0, 3), sharding.Zones{}
			nodes := m.Active()
			if count := 3 + random.IntN(2); seed%2 == 0 {
				for i, id := range nodes {
					zones[id] = fmt.Sprint("z", i%count)
				}
			}
			m = repaired(t, random, m, zones, nil)
			random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
			losses := 1 + random.IntN(len(nodes)-3)
			for n := 1; n <= losses; n++ {
				m = repaired(t, random, m, zones, nodes[:n])
				checkRepaired(t, m, zones, nodes[:n], nodes[n:])
			}
			for n := losses - 1; n >= 0; n-- {
				m = repaired(t, random, m, zones, nodes[:n])
			}
			if len(zones) == 0 {
				settled(t, m)
			} else {
				zoned(t, m, zones)
			}
		})
	}
}

// checkRepaired checks that no zone has a majority, and that every shard survives another failure if
// three zones are left.
func checkRepaired(t *testing.T, m *sharding.Map, zones sharding.Zones, lost, left []sharding.NodeID) {
	t.Helper()
	if risks := m.AtRisk(zones); len(risks) > 0 {
		t.Fatalf("without %v, zones have a majority: %v", lost, risks)
	}
	zonesLeft := make(map[string]bool)
	for _, id := range left {
		zonesLeft[zones[id]] = true
	}
	if len(zones) > 0 && len(zonesLeft) < 3 {
		return
	}
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(s)
		live := slices.DeleteFunc(slices.Clone(left), func(id sharding.NodeID) bool { return !g.Holds(id) })
		if 2*(len(live)-1) <= len(g.Replicas) {
			t.Fatalf("without %v, shard %d is on %v; zones: %v", lost, s, g.Replicas, zones)
		}
	}
}

func TestLosingOneOfThreeZonesMovesNoData(t *testing.T) {
	for _, size := range []int{3, 6, 9} {
		m, zones := found(t, size, 0, 3), sharding.Zones{}
		for i, id := range m.Active() {
			zones[id] = fmt.Sprint("z", 3*i/size)
		}
		m = followThePlan(t, m, zones)
		for _, mv := range m.Plan(sharding.Situation{Zones: zones, Lost: m.Active()[:size/3]}) {
			if mv.Shard != sharding.Meta {
				t.Errorf("%d nodes: got a move of %v", size, mv)
			}
		}
	}
}

func TestADegradedClusterGivesUpNoWorkingReplica(t *testing.T) {
	m := found(t, 3, 1, 3)
	leaving := m.Active()[:1]
	m = validMap(t)(m.WithLeaving(leaving[0], ""))
	if moves := m.Plan(sharding.Situation{Degraded: true}); len(moves) > 0 {
		t.Errorf("while the leaving node works: got %v, want no moves", moves)
	}
	if moves := m.Plan(sharding.Situation{Degraded: true, Away: leaving}); len(moves) != 2 {
		t.Errorf("while it is away: got %v, want both groups to move", moves)
	}
}

func TestALostReplicaGoesToTheHealthiestNode(t *testing.T) {
	m := found(t, 5, 1, 3)
	lost := m.Groups[0].Replicas[:1]
	free := slices.DeleteFunc(m.Active(), m.Groups[0].Holds)
	for _, now := range []sharding.Situation{{Slow: free[:1]}, {Drained: free[:1]}, {Down: free[:1], Drained: free[1:]}} {
		now.Lost = lost
		if got, want := m.Plan(now), (sharding.Move{Shard: 1, Adding: free[1], Removing: lost[0]}); !slices.Contains(got, want) {
			t.Errorf("%+v: got %v, want %v", now, got, want)
		}
	}
}
