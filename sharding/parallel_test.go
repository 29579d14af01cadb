package sharding_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/sharding"
)

// beginMoves begins all moves that can run beside those in progress, and checks that no node has two.
func beginMoves(t fataler, m *sharding.Map, zones sharding.Zones, away ...sharding.NodeID) (next *sharding.Map, begun int) {
	t.Helper()
	moves := m.Plan(sharding.Situation{Zones: zones, Away: away})
	for _, mv := range moves {
		m = validMap(t)(m.WithMove(mv))
	}
	var busy []sharding.NodeID
	for _, mv := range m.Moves() {
		if slices.Contains(away, mv.Removing) {
			mv.Removing = ""
		}
		for _, id := range []sharding.NodeID{mv.Adding, mv.Removing} {
			if id != "" && slices.Contains(busy, id) {
				t.Fatalf("%s takes part in two of the moves %v", id, m.Moves())
			}
			busy = append(busy, id)
		}
	}
	return m, len(moves)
}

func endMoves(t fataler, m *sharding.Map) *sharding.Map {
	t.Helper()
	for _, mv := range m.Moves() {
		m = validMap(t)(m.WithMoved(mv.Shard))
	}
	return m
}

// moveInRounds follows the plan with moves that all take the same time.
func moveInRounds(t fataler, m *sharding.Map, away ...sharding.NodeID) (next *sharding.Map, rounds, moves int) {
	t.Helper()
	for ; ; rounds++ {
		var begun int
		m, begun = beginMoves(t, m, nil, away...)
		if begun == 0 {
			return m, rounds, moves
		}
		m, moves = endMoves(t, m), moves+begun
	}
}

// Moves end in any order, and others begin meanwhile.
func TestParallelMovesSettleEveryCluster(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := [][]string{{""}, {"a", "b", "c"}}[rapid.IntRange(0, 1).Draw(t, "zones")]
		m, zones := randomHistory(t, func(t *rapid.T) string { return rapid.SampledFrom(names).Draw(t, "zone") })
		if g := m.Splitting(); g != nil {
			m = validMap(t)(m.WithPublished(g.Shard, 1))
		}
		for moves := 0; ; moves++ {
			m, _ = beginMoves(t, m, zones)
			if m.Moving() == nil {
				break
			}
			if moves > 30*(len(m.Groups)+1) {
				t.Fatalf("no end after %d moves", moves)
			}
			m = validMap(t)(m.WithMoved(rapid.SampledFrom(m.Moves()).Draw(t, "ends").Shard))
		}
		settled(t, m)
		if names[0] != "" {
			zoned(t, m, zones)
		} else if held, _ := spreadOf(m); held > uneven {
			t.Fatalf("one node has %v lanes more than another: %s", held, describe(m))
		}
	})
}

func TestNewNodesFillAtTheSameTime(t *testing.T) {
	m := found(t, 10, 20, 3)
	for i := range 10 {
		m = validMap(t)(m.WithNode(sharding.Node{ID: sharding.NodeID(fmt.Sprint("new", i))}))
	}
	// Each new node needs three replicas.
	if _, rounds, moves := moveInRounds(t, m); rounds != 3 || moves != 30 {
		t.Errorf("%d moves in %d rounds, want 30 in 3", moves, rounds)
	}
}

func TestTheReplicasOfALostNodeAreRebuiltAtTheSameTime(t *testing.T) {
	m := validMap(t)(found(t, 10, 20, 3).WithLeaving("n09", ""))
	if _, rounds, _ := moveInRounds(t, m); rounds < 6 {
		t.Errorf("a running node loses its 6 replicas in %d rounds", rounds)
	}
	if _, rounds, _ := moveInRounds(t, m, "n09"); rounds > 2 {
		t.Errorf("a lost node loses its 6 replicas in %d rounds, want at most 2", rounds)
	}
}

// Leaving nodes may stop at any time, so their safe replicas don't move before those that a shard's majority needs.
func TestUrgentMovesAreNotOvertaken(t *testing.T) {
	m := found(t, 10, 20, 3)
	for _, id := range []sharding.NodeID{"n06", "n07", "n08", "n09"} {
		m = validMap(t)(m.WithLeaving(id, ""))
	}
	urgent := func(g *sharding.Group) bool { return 2*copies(m, g) <= len(g.Replicas) }
	for m, _ = beginMoves(t, m, nil); m.Moving() != nil; m, _ = beginMoves(t, m, nil) {
		for _, mv := range m.Moves() {
			overtaken := slices.IndexFunc(m.Groups, func(g sharding.Group) bool {
				first := slices.IndexFunc(g.Replicas, func(id sharding.NodeID) bool { return id >= "n06" }) // leaves next
				return urgent(&g) && !g.Moving() && g.Replicas[first] == mv.Removing
			})
			if !urgent(m.Group(mv.Shard)) && overtaken >= 0 {
				t.Fatalf("%v overtakes shard %d: %s", mv, overtaken+1, describe(m))
			}
		}
		m = endMoves(t, m)
	}
	settled(t, m)
}

// nextMove returns the first move of a map's plan, or false if a move is in progress or none is needed.
func nextMove(m *sharding.Map, zones sharding.Zones, away []sharding.NodeID) (sharding.Move, bool) {
	moves := m.Plan(sharding.Situation{Zones: zones, Away: away})
	if m.Moving() != nil || len(moves) == 0 {
		return sharding.Move{}, false
	}
	return moves[0], true
}
