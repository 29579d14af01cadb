package sharding_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

func TestDueSplits(t *testing.T) {
	type sizes = map[sharding.Shard]uint64
	const large = sharding.SplitBytes + 1
	uneven := validMap(t)(validMap(t)(found(t, 3, 2, 2).WithSplit(2, 12288)).WithSplit(2, 10240)) // a half, two eighths and a quarter
	for _, c := range []struct {
		name  string
		m     *sharding.Map
		sizes sizes
		want  string
	}{
		{"enough shards", found(t, 3, 6, 3), sizes{1: sharding.SplitBytes}, "[]"},
		{"two are enough if each node has all", found(t, 3, 2, 3), nil, "[]"},
		{"one is not", found(t, 3, 1, 3), nil, "[{1 false}]"},
		{"equal shards that divide evenly", found(t, 6, 4, 3), nil, "[]"},
		{"halving one makes the others follow", validMap(t)(found(t, 6, 4, 3).WithSplit(1, 2048)), nil, "[{2 false} {3 false} {4 false}]"},
		{"too few", found(t, 3, 4, 2), nil, "[{1 false} {2 false}]"},
		{"far too few", found(t, 8, 2, 3), nil, "[{1 false} {2 false}]"},
		{"a leaving node does not count", validMap(t)(found(t, 3, 4, 2).WithLeaving("n02", "")), nil, "[]"},
		{"the largest first", found(t, 3, 6, 3), sizes{2: large, 5: large + 1}, "[{5 true} {2 true}]"},
		{"only up to four for each node", found(t, 3, 11, 3), sizes{2: large, 5: large + 1}, "[{5 true}]"},
		{"a cluster with more keeps them", found(t, 3, 64, 3), sizes{2: 100 << 30}, "[]"},
		{"a large shard also adds one", found(t, 3, 4, 2), sizes{4: large}, "[{4 true} {1 false}]"},
		{"a split in progress counts", validMap(t)(found(t, 3, 4, 2).WithReserved(1, 2048)), sizes{1: large}, "[{2 false}]"},
		{"one that moves comes last", validMap(t)(found(t, 3, 4, 2).WithMove(sharding.Move{Shard: 1, Removing: "n00"})), nil, "[{2 false} {3 false}]"},
		{"by width", uneven, nil, "[{1 false} {3 false}]"},
		{"a single slot", validMap(t)(found(t, 1, 1, 1).WithSplit(1, 1)), sizes{1: large}, "[]"},
	} {
		if got := fmt.Sprint(c.m.DueSplits(c.sizes)); got != c.want {
			t.Errorf("%s: %s are due, want %s", c.name, got, c.want)
		}
	}
}

// However the nodes arrive, no shard is more than twice as wide as another. Each node has two, unless fewer divide evenly.
func TestShardsStayEvenWhileAClusterGrows(t *testing.T) {
	m := found(t, 3, sharding.FirstShards(3, 3), 3)
	for joined := 0; len(m.Nodes) < sharding.NodeLimit; joined++ {
		for range min(1+joined%7, sharding.NodeLimit-len(m.Nodes)) {
			m = validMap(t)(m.WithNode(sharding.Node{ID: sharding.NodeID(fmt.Sprint("new", len(m.Nodes)))}))
		}
		for due := m.DueSplits(nil); len(due) > 0; due = m.DueSplits(nil) {
			last := due[len(due)-1].Shard // as if the others had to wait
			m = validMap(t)(m.WithSplit(last, m.Group(last).Range.Middle()))
		}
		var slots []int
		for _, g := range m.Groups {
			slots = append(slots, g.Range.Slots())
		}
		divide := slices.Max(slots)-slices.Min(slots) <= 1 && 3*len(m.Groups)%len(m.Nodes) == 0
		if len(m.Groups) > 2*len(m.Nodes) || len(m.Groups) < 2*len(m.Nodes) && !divide || slices.Max(slots) > 2*slices.Min(slots)+2 {
			t.Fatalf("%d nodes have shards of %v slots", len(m.Nodes), slots)
		}
	}
}

func TestSplitsEndAtTheLimit(t *testing.T) {
	m := found(t, 3, sharding.MaxShards, 1)
	for len(m.Groups) < sharding.ShardLimit {
		m = validMap(t)(m.WithSplit(m.Widest()))
	}
	if due := m.DueSplits(map[sharding.Shard]uint64{1: 1 << 40}); len(due) > 0 {
		t.Errorf("%v are due", due)
	}
	if _, err := m.WithSplit(m.Widest()); err == nil {
		t.Error("another shard was split")
	}
	staysOnTheWire(t, m)
}
