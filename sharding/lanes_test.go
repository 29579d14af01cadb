package sharding_test

import (
	"bytes"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/sharding"
)

// Shards split while nodes come and go: the lanes stay, and so do the views of released clients.
func TestLanesStayWhenShardsAreSplit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		randomHistory(t, func(*rapid.T) string { return "" })
	})
}

// lanesStay checks that the lanes are the first map's ranges, and that all shards are found by number and by slot.
func lanesStay(t fataler, first, m *sharding.Map) {
	t.Helper()
	if m.LaneCount() != len(first.Groups) || first.LaneCount() != len(first.Groups) {
		t.Fatalf("%d lanes, %d before, want %d", m.LaneCount(), first.LaneCount(), len(first.Groups))
	}
	owned := 0
	for i := range m.LaneCount() {
		lane := first.Groups[i].Range
		if m.Lane(i) != lane || first.Lane(i) != lane {
			t.Fatalf("lane %d is %v, %v before, want %v", i, m.Lane(i), first.Lane(i), lane)
		}
		if g := m.Group(sharding.Shard(i + 1)); g.Range.First != lane.First {
			t.Fatalf("shard %d begins at %d, its lane at %d", i+1, g.Range.First, lane.First)
		}
		for _, g := range m.ShardsIn(lane) {
			if m.LaneOf(g.Range.First) != i || m.LaneOf(g.Range.Last) != i || first.LaneOf(g.Range.First) != i {
				t.Fatalf("shard %d with %v is not in lane %d alone", g.Shard, g.Range, i)
			}
			if m.Group(g.Shard).Range != g.Range || m.GroupOf(g.Range.First).Shard != g.Shard {
				t.Fatalf("shard %d is not found", g.Shard)
			}
			owned++
		}
	}
	if owned != len(m.Groups) {
		t.Fatalf("the lanes have %d shards of %d", owned, len(m.Groups))
	}
}

// staysOnTheWire checks that a map keeps everything on the wire.
func staysOnTheWire(t fataler, m *sharding.Map) {
	t.Helper()
	if got, err := sharding.DecodeMap(m.Append(nil)); err != nil || !reflect.DeepEqual(got, m) {
		t.Fatalf("decoded %+v, %v, want %+v", got, err, m)
	}
}

func TestInvalidSplits(t *testing.T) {
	m, err := sharding.Found(7, someNodes(3), 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		shard sharding.Shard
		first uint16
	}{{0, 5}, {3, 5}, {1, 0}, {1, 8192}, {2, 8192}, {2, 16384}} {
		if next, err := m.WithSplit(c.shard, c.first); err == nil {
			t.Errorf("shard %d was split at %d: %+v", c.shard, c.first, next.Groups)
		}
	}
	m, err = m.WithSplit(1, 100)
	if err != nil {
		t.Fatal(err)
	}
	encoded := m.Append(nil)
	for _, lanes := range []byte{0, 3, 4} {
		wrong := bytes.Clone(encoded)
		wrong[1] = lanes
		if got, err := sharding.DecodeMap(wrong); err == nil {
			t.Errorf("a map with %d lanes and 3 shards was decoded: %+v", lanes, got)
		}
	}
}
