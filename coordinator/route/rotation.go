package route

import "github.com/manykv/manykv/sharding"

// Only nodes that hold the same shards can take turns at serving them. If the turn went through all nodes, the
// first node of a copyset would also get the turns of all nodes outside it.

// seat is a node's position among the nodes that are connected to it by common shards.
type seat struct{ position, seats uint64 }

// stepsUntilFirst returns how many steps after the given one the node is the first choice.
func (s seat) stepsUntilFirst(step uint64) uint64 {
	return (s.position + s.seats - step%s.seats) % s.seats
}

// seatsOf returns the seat of each node of a map.
func seatsOf(m *sharding.Map) map[sharding.NodeID]seat {
	parent := make(map[sharding.NodeID]sharding.NodeID, len(m.Nodes)) // a union-find forest; roots have no entry
	root := func(id sharding.NodeID) sharding.NodeID {
		for parent[id] != "" {
			id = parent[id]
		}
		return id
	}
	for i := range m.Groups {
		replicas := m.Groups[i].Replicas
		for _, id := range replicas {
			if from, to := root(id), root(replicas[0]); from != to {
				parent[from] = to
			}
		}
	}
	sizes := make(map[sharding.NodeID]uint64)
	seats := make(map[sharding.NodeID]seat, len(m.Nodes))
	for _, n := range m.Nodes {
		seats[n.ID] = seat{position: sizes[root(n.ID)]}
		sizes[root(n.ID)]++
	}
	for id, s := range seats {
		seats[id] = seat{s.position, sizes[root(id)]}
	}
	return seats
}
