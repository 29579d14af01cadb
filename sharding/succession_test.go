package sharding

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func foundedWith(t *testing.T, nodes, shards, replicas int) *Map {
	t.Helper()
	var all []Node
	for i := range nodes {
		all = append(all, Node{ID: NodeID(fmt.Sprintf("n%03d", i+1)), Storage: 1})
	}
	m, err := Found(1, all, shards, replicas)
	testkit.Must(t, err)
	return m
}

func TestOneNodeLeadsEachSetOfReplicas(t *testing.T) {
	for nodes, leaders := range map[int]int{1: 1, 3: 1, 4: 4, 5: 5, 6: 2, 12: 4, 126: 42} {
		for _, shards := range []int{FirstShards(nodes, 0), ShardsPerNode * nodes} {
			m, led := foundedWith(t, nodes, shards, 0), make(map[NodeID]int)
			for s, order := range m.Succession()[1:] {
				if replicas := m.Group(Shard(s + 1)).Replicas; m.nodeSet(order) != m.nodeSet(replicas) || len(order) != len(replicas) {
					t.Fatalf("shard %d on %v has the succession %v", s+1, replicas, order)
				}
				led[order[0]]++
			}
			if len(led) != leaders || slices.Max(slices.Collect(maps.Values(led))) != shards/leaders {
				t.Errorf("%d shards on %d nodes: got %v, want %d leaders with equal shares", shards, nodes, led, leaders)
			}
		}
	}
}

func TestSplitsMoveNoLeader(t *testing.T) {
	m := foundedWith(t, 6, 4, 0)
	founded, before := m, m.Succession()
	for range 12 {
		var err error
		m, err = m.WithSplit(m.Widest())
		testkit.Must(t, err)
		for s, order := range m.Succession()[1:] {
			ancestor := founded.GroupOf(m.Group(Shard(s + 1)).Range.First).Shard
			if !slices.Equal(order, before[ancestor]) {
				t.Fatalf("of %d shards, shard %d has %v, want %v", len(m.Groups), s+1, order, before[ancestor])
			}
		}
	}
}

func TestALeavingNodeLeadsNothing(t *testing.T) {
	m, err := foundedWith(t, 3, 2, 0).WithLeaving("n001", "")
	testkit.Must(t, err)
	if got := m.Succession(); got[1][0] == "n001" || got[1][0] != got[2][0] {
		t.Errorf("got %v", got)
	}
}

func TestNewClustersHaveFewShardsAndAnEvenLoad(t *testing.T) {
	for nodes, want := range map[int]int{1: 2, 2: 2, 3: 2, 4: 4, 5: 5, 6: 4, 9: 6, 12: 8, NodeLimit: NodeLimit} {
		if got := FirstShards(nodes, 0); got != want {
			t.Errorf("%d nodes: got %d shards, want %d", nodes, got, want)
		}
	}
	for _, replicas := range []int{1, 2, 3, 5} {
		for nodes := 1; nodes <= NodeLimit; nodes++ {
			m, held := foundedWith(t, nodes, FirstShards(nodes, replicas), replicas), make(map[NodeID]int)
			for _, g := range m.Groups {
				for _, id := range g.Replicas {
					held[id]++
				}
			}
			if counts := slices.Collect(maps.Values(held)); len(held) != nodes || slices.Min(counts) != slices.Max(counts) || m.MissingShards() > 0 {
				t.Errorf("%d nodes, %d replicas: %d shards are missing, and the nodes have %v", nodes, replicas, m.MissingShards(), held)
			}
		}
	}
}

func TestSaturatedShardsSplitTogether(t *testing.T) {
	m := foundedWith(t, 3, 2, 0)
	for _, step := range []struct{ saturated, want []Shard }{
		{[]Shard{1}, nil}, // a bucket with one slot
		{[]Shard{1, 2}, []Shard{1, 2}},
		{[]Shard{2}, []Shard{2}}, // the halves of shard 1 are relieved
		{[]Shard{1, 2, 3}, nil},
		{[]Shard{1, 2, 3, 4}, []Shard{1, 3, 2, 4}},
		{[]Shard{2, 3, 4}, []Shard{3, 2, 4}},
		{[]Shard{2, 4}, []Shard{2, 4}},
		{[]Shard{4}, []Shard{4}},
		{[]Shard{1, 2, 3, 4, 5, 6, 7, 8}, nil}, // 16 would be too many
	} {
		got := m.SaturatedSplits(step.saturated)
		if !slices.Equal(got, step.want) {
			t.Fatalf("%v of %d shards are saturated: got %v, want %v", step.saturated, len(m.Groups), got, step.want)
		}
		if len(got) > 0 {
			var err error
			m, err = m.WithSplit(got[0], m.Group(got[0]).Range.Middle())
			testkit.Must(t, err)
		}
	}
}
