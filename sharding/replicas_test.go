package sharding_test

import (
	"testing"

	"github.com/manykv/manykv/sharding"
)

func (c *simCluster) setReplicas(n int) { c.m = validMap(c.t)(c.m.WithReplicas(n)) }

func TestShardsFollowTheNumberOfReplicas(t *testing.T) {
	for _, layout := range layouts {
		for _, nodes := range []int{3, 6, 10} {
			c := foundSim(t, 1, nodes, 1, layout, true)
			for _, replicas := range []int{3, 5, 3, 1} {
				c.setReplicas(replicas)
				c.finishMoves()
				c.checkSettled()
			}
		}
	}
}

func TestAnInvalidNumberOfReplicasIsRefused(t *testing.T) {
	for _, replicas := range []int{-1, 0, sharding.MaxReplicas + 1} {
		if _, err := found(t, 3, 0, 3).WithReplicas(replicas); err == nil {
			t.Errorf("%d replicas: got no error", replicas)
		}
	}
}

func TestAChangeOfReplicasIsReversedHalfway(t *testing.T) {
	for _, layout := range layouts {
		for _, change := range [][2]int{{1, 3}, {3, 5}, {5, 3}, {3, 1}} {
			c := foundSim(t, 1, 10, change[0], layout, true)
			c.setReplicas(change[1])
			for range 3 {
				for _, mv := range c.m.Moves() {
					c.m = validMap(t)(c.m.WithMoved(mv.Shard))
				}
				for _, mv := range c.m.Plan(c.now) {
					c.m = validMap(t)(c.m.WithMove(mv))
				}
			}
			c.setReplicas(change[0])
			c.finishMoves()
			c.checkSettled()
			c.checkSets()
		}
	}
}

func TestSixNodesCopyOnlyTheAddedReplicas(t *testing.T) {
	for _, layout := range []string{"", "abc"} {
		c := foundSim(t, 6, 6, 1, layout, false)
		for _, replicas := range []int{3, 5, 3, 1} {
			want := float64(max(0, replicas-c.m.Replicas))
			c.moved = 0
			c.setReplicas(replicas)
			c.finishMoves()
			c.checkSets()
			if c.moved != want {
				t.Errorf("zones %q, to %d replicas: copied all keys %.2f times, want %.0f", layout, replicas, c.moved, want)
			}
		}
	}
}

func TestFewerReplicasKeepThoseThatWork(t *testing.T) {
	for _, node := range found(t, 3, 1, 3).Nodes {
		down := []sharding.NodeID{node.ID}
		for _, now := range []sharding.Situation{{Down: down}, {Away: down}, {Lost: down}} {
			moves := validMap(t)(found(t, 3, 1, 3).WithReplicas(1)).Plan(now)
			if len(moves) != 1 || moves[0].Removing != node.ID {
				t.Errorf("%+v: got %v, want that node's replica to go first", now, moves)
			}
		}
	}
}

func TestADegradedClusterAddsReplicasOnlyWhereNodesWork(t *testing.T) {
	m := validMap(t)(found(t, 4, 4, 1).WithReplicas(3))
	down := m.Group(1).Replicas
	now := sharding.Situation{Degraded: true, Down: down}
	for moves := m.Plan(now); len(moves) > 0; moves = m.Plan(now) {
		for _, mv := range moves {
			m = validMap(t)(validMap(t)(m.WithMove(mv)).WithMoved(mv.Shard))
		}
	}
	for _, g := range m.Groups {
		want := 3
		if g.Holds(down[0]) {
			want = 1
		}
		if len(g.Replicas) != want {
			t.Errorf("without %s, shard %d is on %v, want %d replicas", down[0], g.Shard, g.Replicas, want)
		}
	}
	if moves := validMap(t)(m.WithReplicas(1)).Plan(now); len(moves) > 0 {
		t.Errorf("with a lower number: got %v, want no moves", moves)
	}
}
