package sharding

import (
	"math"
	"slices"
)

// Copysets are disjoint sets of nodes, each of which holds whole shards. A batch then needs one node of each
// set, and few pairs of nodes share a shard (A. Cidon et al., "Copysets", USENIX ATC 2013).
//
// The sets are not stored. Each plan derives them from where the replicas are, and keeps as many in
// place as it can. See docs/decisions/moves.md.
//
// Spare nodes enlarge one set. With several zones, they join none and relieve all, because zones of 4, 3 and 3 nodes
// have no three disjoint sets with an even load.

// The meta group owns no slots, so its range is free for other uses.
// If a cluster uses copysets, that range begins at copysetsMark, and its end counts the moves since the nodes changed.
const copysetsMark = 2

// gatherRounds limits gathering to that many moves for each replica; a full regrouping needs at most one. With
// uneven zones, the derived sets can flip back and forth as replicas move. The limit ends that.
const gatherRounds = 2

// UsesCopysets reports whether plans gather the shards in copysets. Otherwise they only even out the load.
func (m *Map) UsesCopysets() bool { return m.Meta.Range.First == copysetsMark }

// WithCopysets returns a copy of the map with the next epoch, whose plans gather the shards in copysets. They
// give up after twice as many moves as there are replicas. This call starts that count again, as does a node
// that joins or leaves.
func (m *Map) WithCopysets() (*Map, error) {
	next := m.nextEpoch()
	next.Meta.Range = Range{First: copysetsMark}
	return next.validated()
}

// gatheredCount is the count of moves in a map whose gathering has ended.
const gatheredCount = math.MaxUint16

// Gathered reports whether gathering has been ended with WithGathered.
func (m *Map) Gathered() bool { return m.UsesCopysets() && m.Meta.Range.Last == gatheredCount }

// WithGathered returns a copy of the map with the next epoch, whose plans no longer look for better copysets. They
// still even out the load, within the sets if possible, unless a node is lost. Gathering resumes with WithCopysets,
// and when the nodes or the number of replicas change.
func (m *Map) WithGathered() (*Map, error) {
	next := m.nextEpoch()
	next.Meta.Range = Range{First: copysetsMark, Last: gatheredCount}
	return next.validated()
}

// restartGathering sets the count of moves in a new map to zero.
func (m *Map) restartGathering() {
	if m.UsesCopysets() {
		m.Meta.Range.Last = 0
	}
}

// countMove counts a move in a new map.
func (m *Map) countMove() {
	if m.UsesCopysets() && m.Meta.Range.Last < math.MaxUint16 {
		m.Meta.Range.Last++
	}
}

// keepsCopysets reports whether the cluster uses copysets, and has not given up on them.
func (m *Map) keepsCopysets() bool {
	limit := min(gatherRounds*m.Replicas*(len(m.Groups)+1), math.MaxUint16)
	return m.UsesCopysets() && m.Replicas > 1 && (int(m.Meta.Range.Last) < limit || m.Gathered())
}

// NeedsCopysets reports whether a cluster that doesn't use copysets is large enough for them to make a difference.
func (m *Map) NeedsCopysets() bool {
	return !m.UsesCopysets() && m.Replicas > 1 && len(m.Active()) >= 2*m.Replicas
}

// Scattered reports whether shared data shards link enough nodes for two copysets.
func (m *Map) Scattered() bool {
	linked := make(map[NodeID][]NodeID)
	for i := range m.Groups {
		var all []NodeID
		for _, id := range m.Groups[i].Nodes() {
			all = append(append(all, id), linked[id]...)
		}
		slices.Sort(all)
		all = slices.Compact(all)
		if len(all) >= 2*m.Replicas {
			return true
		}
		for _, id := range all {
			linked[id] = all
		}
	}
	return false
}
