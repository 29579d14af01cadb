package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/manykv/manykv/sharding"
)

// MayExclude returns an error if a node must not become slow or drained, because most nodes would
// then be unhealthy. Nodes that are down don't count once all their replicas are elsewhere.
//
// The meta group calls this when it applies its log, so the result must be the same in every version.
func (v View) MayExclude(m *sharding.Map, id sharding.NodeID) error {
	if _, member := m.Node(id); !member {
		return fmt.Errorf("node %q is not a member of the cluster", id)
	}
	healthy := 0
	var others []string
	for _, node := range m.Nodes {
		switch n := v.Nodes[node.ID]; {
		case node.ID == id:
		case n.Condition() == Healthy:
			healthy++
		case !n.IsDown() || m.HoldsAny(node.ID):
			others = append(others, fmt.Sprintf("%s is %s", node.ID, n.Condition()))
		}
	}
	switch {
	case healthy > len(others):
		return nil
	case len(others) == 0:
		return fmt.Errorf("no other node can take over from %s", id)
	}
	return fmt.Errorf("at least half of the nodes must stay in service, but %s", strings.Join(others, ", "))
}

// MayDrain is MayExclude, but also requires that other nodes can lead all the node's shards.
func (v View) MayDrain(m *sharding.Map, id sharding.NodeID) error {
	if err := v.MayExclude(m, id); err != nil {
		return err
	}
	canLead := func(other sharding.NodeID) bool { return other != id && v.Condition(other) == Healthy }
	for s := range sharding.Shard(len(m.Groups) + 1) {
		if g := m.Group(s); g.Holds(id) && !slices.ContainsFunc(g.Replicas, canLead) {
			return fmt.Errorf("shard %d has no replica on a healthy node that could take over from %s", s, id)
		}
	}
	return nil
}

// CheckChange returns an error if the next view excludes a node that it must not. Failures and
// recoveries are facts, so they are always allowed.
func (v View) CheckChange(m *sharding.Map, next View) error {
	for _, id := range slices.Sorted(maps.Keys(next.Nodes)) {
		before, after := v.Nodes[id], next.Nodes[id]
		if after.IsSlow() && !before.IsSlow() || after.IsDrained() && !before.IsDrained() {
			if err := next.MayExclude(m, id); err != nil {
				return err
			}
		}
	}
	return nil
}
