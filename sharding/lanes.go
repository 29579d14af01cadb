package sharding

import (
	"fmt"
	"slices"
)

// A lane is the range of slots that a shard had when the cluster was founded. Shards can be split
// into narrower ones, but lanes never change, so writes are numbered by them (codec.Origin). Each shard
// belongs to one lane. The first shard of lane i has the number i+1.

// Lane returns the slots of a lane. Lanes count from 0.
func (m *Map) Lane(i int) Range {
	if m.Lanes == 0 {
		return m.Groups[i].Range
	}
	return foundingRange(i, m.Lanes)
}

// foundingRange returns the slots of one of n ranges whose sizes differ by at most one.
func foundingRange(i, n int) Range {
	return Range{First: uint16(i * Slots / n), Last: uint16((i+1)*Slots/n - 1)}
}

// LaneOf returns the lane of a slot.
func (m *Map) LaneOf(slot uint16) int {
	if m.Lanes == 0 {
		return m.placeOf(slot)
	}
	return ((int(slot)+1)*m.Lanes - 1) / Slots // the last i with i*Slots/Lanes <= slot
}

// LaneCount returns the number of lanes.
func (m *Map) LaneCount() int {
	if m.Lanes == 0 {
		return len(m.Groups)
	}
	return m.Lanes
}

// ShardsIn returns the shards that own slots of a range, in order. The caller must not modify the
// slice.
func (m *Map) ShardsIn(r Range) []Group {
	return m.Groups[m.placeOf(r.First) : m.placeOf(r.Last)+1]
}

func (m *Map) checkLanes() error {
	if m.Lanes == 0 && m.Splitting() == nil && len(m.Groups) <= MaxShards && len(m.Nodes) <= MaxNodes {
		return nil
	}
	if maxLanes := min(len(m.Groups), MaxLanes); m.Lanes < 1 || m.Lanes > maxLanes {
		return fmt.Errorf("%w: %d lanes with %d shards on %d nodes, want 1 to %d", errInvalidMap, m.Lanes, len(m.Groups), len(m.Nodes), maxLanes)
	}
	for i := range m.Lanes {
		if g, first := m.Group(Shard(i+1)), foundingRange(i, m.Lanes).First; g.Range.First != first {
			return fmt.Errorf("%w: shard %d begins at slot %d, want its lane's first, %d", errInvalidMap, g.Shard, g.Range.First, first)
		}
	}
	return m.checkSplits()
}

// laneWeight is the weight of a shard that has a whole lane, which can be halved eight times.
const laneWeight = 256

// weight returns what a shard counts when shards are placed: its share of its lane.
func (m *Map) weight(g *Group) int {
	if m.Lanes == 0 {
		return laneWeight
	}
	lane := m.Lane(m.LaneOf(g.Range.First)).Slots()
	return max(1, (laneWeight*g.Range.Slots()+lane/2)/lane)
}

// worthMoving reports whether two nodes become clearly more even if a shard moves from one to the other. from and
// to are the weights that they have. For equally wide shards, from must have two more than to.
func worthMoving(weight, from, to int) bool { return 2*(from-to) >= 3*weight }

// Widest returns the shard with the most slots, and where to split it in halves.
func (m *Map) Widest() (s Shard, middle uint16) {
	g := slices.MaxFunc(m.Groups, func(a, b Group) int { return a.Range.Slots() - b.Range.Slots() })
	return g.Shard, g.Range.Middle()
}

// useLanes makes a new map distinguish lanes from shards, which it does from then on.
func (m *Map) useLanes() {
	if m.Lanes == 0 {
		m.Lanes = len(m.Groups)
		m.findPlaces()
	}
}

// findPlaces sets places. Group does not find shards before that if some have been split.
func (m *Map) findPlaces() {
	places := make([]int32, len(m.Groups))
	for i := range m.Groups {
		if s := m.Groups[i].Shard; s > Meta && int(s) <= len(places) { // Validate rejects others
			places[s-1] = int32(i)
		}
	}
	m.places = places
}
