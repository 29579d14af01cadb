package route

import (
	"slices"

	"github.com/manykv/manykv/sharding"
)

// doubtExcluded stops presuming that slow or drained nodes lead, once for each view of their health.
// Otherwise calls would wait for their redirects. If one still leads, the next replica says so.
func (r *Router) doubtExcluded(t *Table) {
	view := r.Health()
	if t.healthVersion.Load() >= view.Version {
		return
	}
	t.healthVersion.Store(view.Version)
	for i := range t.leaders {
		if s := sharding.Shard(i); view.Excluded(t.Leader(s)) {
			t.SetLeader(s, r.ExcludedLast(t.nodes(s))[0])
		}
	}
}

// ExcludedLast returns nodes in the order in which to ask them: slow and drained ones move to the end.
func (r *Router) ExcludedLast(nodes []sharding.NodeID) []sharding.NodeID {
	return moveToEnd(nodes, r.Health().Excluded)
}

// moveToEnd returns a copy of nodes in which the selected ones come last.
func moveToEnd(nodes []sharding.NodeID, selected func(sharding.NodeID) bool) []sharding.NodeID {
	ordered := slices.DeleteFunc(slices.Clone(nodes), selected)
	for _, node := range nodes {
		if selected(node) {
			ordered = append(ordered, node)
		}
	}
	return ordered
}
