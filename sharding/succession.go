package sharding

import "slices"

// One node leads all the shards that have the same replicas. A batch then needs one request for each copyset, its
// shards share Raft's messages and syncs, and a read needs one confirmation.
//
// The leaders are derived, not stored, so they can change without a new map. The order of a group's replicas is the
// alternative, which spreads single shards (evenLeaders).

// nodeSet has a bit for each node of a map, by its index.
type nodeSet [NodeLimit / 64]uint64

// Succession returns the replicas of each shard, by its number, in the order in which they should lead. Data shards
// with the same replicas have the same order, and the first nodes of different sets lead as even a share of the slots
// as they can. The caller must not modify the slices.
func (m *Map) Succession() [][]NodeID {
	sets := &Map{Nodes: m.Nodes} // has a group for each set
	var weights []int
	known := make(map[nodeSet]int)
	setOf := make([]int, len(m.Groups)+1)
	for s := 1; s <= len(m.Groups); s++ {
		g := m.Group(Shard(s))
		nodes := m.nodeSet(g.Replicas)
		set, ok := known[nodes]
		if !ok {
			set = len(weights)
			known[nodes] = set
			weights = append(weights, 0)
			// Names often repeat the order of zones, so the sets begin at different positions.
			sorted := slices.Sorted(slices.Values(g.Replicas))
			first := (s - 1) % len(sorted)
			sets.Groups = append(sets.Groups, Group{Replicas: slices.Concat(sorted[first:], sorted[:first])})
		}
		setOf[s] = set
		weights[set] += m.weight(g)
	}
	newLeaders(sets, weights).evenOut()
	orders := make([][]NodeID, len(setOf))
	orders[Meta] = m.Meta.Replicas
	for s := 1; s < len(orders); s++ {
		orders[s] = sets.Groups[setOf[s]].Replicas
	}
	return orders
}

func (m *Map) nodeSet(ids []NodeID) (set nodeSet) {
	for _, id := range ids {
		at, _ := m.index(id) // a valid map has the node
		set[at/64] |= 1 << (at % 64)
	}
	return set
}
