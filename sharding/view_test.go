package sharding_test

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/sharding"
)

// readableByReleases checks that a view is within the limits of released clients, and returns what they decode.
func readableByReleases(t fataler, m, view *sharding.Map) *sharding.Map {
	t.Helper()
	encoded := view.Append(nil)
	got, err := sharding.DecodeMap(encoded)
	if err != nil || !reflect.DeepEqual(got, view) || encoded[0] != 2 || len(got.Nodes) > 64 || len(got.Groups) > 256 || len(got.Moves()) > 1 {
		t.Fatalf("released clients cannot read the view of %+v: %+v, %v", m, got, err)
	}
	if differs := m.Lanes > 0 || len(m.Moves()) > 1; got.IsView() != differs || m.IsView() || got.Epoch != m.Epoch || len(got.Groups) != m.LaneCount() {
		t.Fatalf("the view of %+v is %+v", m, got)
	}
	return got
}

// Released versions of `manykv node add` plan the next move on their view, and wait until there is none.
func TestTheViewOfASettledMapIsSettled(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := [][]string{{""}, {"a", "b"}, {"a", "b", "c"}}[rapid.IntRange(0, 2).Draw(t, "zones")]
		m, zones := randomHistory(t, func(t *rapid.T) string { return rapid.SampledFrom(names).Draw(t, "zone") })
		readableByReleases(t, m, m.SettledView(zones, nil))
		away := rapid.SliceOfN(rapid.SampledFrom(m.Active()), 0, 1).Draw(t, "away")
		m = followThePlan(t, m, zones, away...)
		if mv, ok := readableByReleases(t, m, m.SettledView(zones, away)).NextMoveIn(zones, away); ok {
			t.Fatalf("released clients wait for %v in the view of %s", mv, describe(m))
		}
	})
}

func TestViewsOfLargeClusters(t *testing.T) {
	m := found(t, sharding.NodeLimit, 0, 3)
	readableByReleases(t, m, m.SettledView(nil, nil))
	leaving := m.Nodes[len(m.Nodes)-1].ID
	m = validMap(t)(m.WithLeaving(leaving, m.Nodes[100].ID))
	for begun := 1; begun > 0; {
		m, begun = beginMoves(t, m, nil)
		view := readableByReleases(t, m, m.View())
		if _, ok := view.Node(leaving); !ok || (view.Moving() != nil) != (begun > 0) {
			t.Fatalf("released clients don't see that %s is still leaving: %+v", leaving, view.Moves())
		}
		m = endMoves(t, m)
	}
}
