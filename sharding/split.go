package sharding

import (
	"fmt"
	"slices"
)

// A split gives the upper slots of a shard, the parent, to a new shard, its child. The map first
// reserves the child's number and slots. Once the child works, the map publishes it. In between, the
// parent owns the slots as far as the map is concerned, although its log may already have given them to
// the child. A reservation is never withdrawn, because nobody can tell that no log has it.
//
// One shard splits at a time, so shards are numbered without gaps. It doesn't move meanwhile.

// WithReserved begins a split: the slots of a shard from first on are reserved for its child.
func (m *Map) WithReserved(s Shard, first uint16) (*Map, error) {
	if g := m.Splitting(); g != nil {
		return nil, fmt.Errorf("shard %d is splitting, want one split at a time", g.Shard)
	}
	g := m.Group(s)
	switch {
	case g == nil || s == Meta:
		return nil, fmt.Errorf("shard %d, want 1 to %d", s, len(m.Groups))
	case g.Moving():
		return nil, fmt.Errorf("shard %d is moving and cannot be split", s)
	case len(m.Groups) == ShardLimit:
		return nil, fmt.Errorf("the cluster has %d shards, at most %d are allowed", len(m.Groups), ShardLimit)
	}
	next := m.nextEpoch()
	next.useLanes()
	g = next.Group(s)
	g.Child, g.ChildFirst = Shard(len(m.Groups)+1), first
	return next.validated()
}

// WithPublished completes a shard's split: its child has its own group, on the same nodes.
// splitIndex is the index of the entry in the parent's log with which the child began; 0 for a
// shard that was founded with the cluster.
func (m *Map) WithPublished(s Shard, splitIndex uint64) (*Map, error) {
	g := m.Splitting()
	if g == nil || g.Shard != s {
		return nil, fmt.Errorf("shard %d is not splitting", s)
	}
	next := m.nextEpoch()
	i := m.placeOf(g.Range.First)
	parent := &next.Groups[i]
	parent.Range.Last = g.ChildFirst - 1
	parent.Child = 0
	parent.ChildFirst = 0
	next.Groups = slices.Insert(next.Groups, i+1, Group{
		Shard: g.Child, Generation: 1, Range: Range{First: g.ChildFirst, Last: g.Range.Last}, Replicas: g.Replicas, Parent: s, Born: splitIndex,
	})
	next.findPlaces()
	next.evenLeaders()
	return next.validated()
}

// WithSplit splits a shard that has no data yet.
func (m *Map) WithSplit(s Shard, first uint16) (*Map, error) {
	next, err := m.WithReserved(s, first)
	if err != nil {
		return nil, err
	}
	return next.WithPublished(s, 0)
}

// Splitting returns the group that is splitting, or nil. There is never more than one.
func (m *Map) Splitting() *Group {
	for i := range m.Groups {
		if m.Groups[i].Child != Meta {
			return &m.Groups[i]
		}
	}
	return nil
}

// checkSplits checks the reserved split and the shards that have been split off.
func (m *Map) checkSplits() error {
	splitting := m.Splitting()
	for i := range m.Groups {
		g := &m.Groups[i]
		switch {
		case g == splitting && (g.Moving() || int(g.Child) != len(m.Groups)+1 || g.Child > ShardLimit):
			return fmt.Errorf("%w: shard %d (moving: %v) is splitting off shard %d, want the next number, %d, of at most %d, and no move", errInvalidMap, g.Shard, g.Moving(), g.Child, len(m.Groups)+1, ShardLimit)
		case g == splitting && (g.ChildFirst <= g.Range.First || g.ChildFirst > g.Range.Last):
			return fmt.Errorf("%w: shard %d owns slots %d to %d and cannot be split at %d", errInvalidMap, g.Shard, g.Range.First, g.Range.Last, g.ChildFirst)
		case g != splitting && (g.Child != Meta || g.ChildFirst != 0):
			return fmt.Errorf("%w: shards %d and %d are splitting, want at most one", errInvalidMap, splitting.Shard, g.Shard)
		case int(g.Shard) <= m.LaneCount() && (g.Parent != Meta || g.Born != 0):
			return fmt.Errorf("%w: shard %d was founded, but has the parent %d", errInvalidMap, g.Shard, g.Parent)
		case int(g.Shard) <= m.LaneCount():
			continue
		case g.Parent == Meta || g.Parent >= g.Shard:
			return fmt.Errorf("%w: shard %d has the parent %d, want an earlier shard", errInvalidMap, g.Shard, g.Parent)
		}
		if first := m.Group(g.Parent).Range.First; first >= g.Range.First || m.LaneOf(first) != m.LaneOf(g.Range.First) {
			return fmt.Errorf("%w: shard %d begins at slot %d, its parent %d at %d, want the parent first, in the same lane", errInvalidMap, g.Shard, g.Range.First, g.Parent, first)
		}
	}
	return nil
}
