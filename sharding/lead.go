package sharding

import "slices"

// leavingLeads is added to the weight of the shards that a leaving node leads. It exceeds what any node
// can lead, so the other nodes take over every shard that they can.
const leavingLeads = (MaxLanes + 2) * laneWeight

// evenLeaders reorders the replicas of data shards so that the number of shards in which each node
// is first is as even as the placement permits. A leaving node comes first only where no other node has
// the shard. Each step changes as few leaders as possible, because each change is a leadership
// transfer. Only groups that change get a new list of replicas.
//
// A node passes a shard on along a chain of groups while the chain ends at a node that leads at
// least two fewer. Shards that have been split count by their slots, and all groups of a chain are
// equally wide. If none have been split, then once there is no such chain, no choice of leaders is more even: N. Harvey, R.
// Ladner, L. Lovász, T. Tamir, "Semi-matchings for bipartite graphs and load balancing", 2006,
// theorem 3.1.
//
// The meta group calls this when it applies its log, so the result must be the same in every version.
func (m *Map) evenLeaders() {
	weights := make([]int, len(m.Groups))
	for g := range m.Groups {
		weights[g] = m.weight(&m.Groups[g])
	}
	newLeaders(m, weights).evenOut()
}

func (l *leaders) evenOut() {
	for from := 0; from < len(l.m.Nodes); from++ {
		if l.passOn(from) {
			from = -1 // nodes that could not pass a shard on before may be able to now
		}
	}
}

// leaders has the node that should lead each group of a map. Nodes are given by their index.
type leaders struct {
	m        *Map
	replicas [][]int // the nodes of each group; the first one should lead
	weight   []int   // each group's weight
	weights  []int   // the distinct weights, greatest first
	led      [][]int // the groups that each node should lead, sorted
	leads    []int   // total weight of the groups that each node should lead
	via      []int   // set by chain: the group by which each node was reached
}

func newLeaders(m *Map, weight []int) *leaders {
	l := &leaders{
		m: m, replicas: make([][]int, len(m.Groups)), weight: weight,
		led: make([][]int, len(m.Nodes)), leads: make([]int, len(m.Nodes)), via: make([]int, len(m.Nodes)),
	}
	for i := range m.Nodes {
		if m.Nodes[i].Leaving {
			l.leads[i] = leavingLeads
		}
	}
	for g := range m.Groups {
		for _, id := range m.Groups[g].Replicas {
			at, _ := m.index(id) // always found, because the map was valid
			l.replicas[g] = append(l.replicas[g], at)
		}
		first := l.replicas[g][0]
		l.led[first] = append(l.led[first], g)
		l.leads[first] += l.weight[g]
	}
	l.weights = slices.Clone(l.weight)
	slices.SortFunc(l.weights, func(a, b int) int { return b - a })
	l.weights = slices.Compact(l.weights)
	return l
}

// passOn passes the leadership of one shard on from a node. It returns false if no node can take
// it.
func (l *leaders) passOn(from int) bool {
	for _, weight := range l.weights {
		if l.passOnWeight(from, weight) {
			return true
		}
	}
	return false
}

// passOnWeight is passOn for shards of one weight.
func (l *leaders) passOnWeight(from, weight int) bool {
	to := l.chain(from, weight)
	if to < 0 {
		return false
	}
	l.leads[from] -= weight
	l.leads[to] += weight
	for to != from {
		g := l.via[to]
		before := l.replicas[g][0]
		l.m.Groups[g].Replicas = firstIs(l.m.Groups[g].Replicas, l.m.Nodes[to].ID)
		l.replicas[g] = firstIs(l.replicas[g], to)
		l.led[before] = slices.DeleteFunc(l.led[before], func(other int) bool { return other == g })
		at, _ := slices.BinarySearch(l.led[to], g)
		l.led[to] = slices.Insert(l.led[to], at, g)
		to = before
	}
	return true
}

// chain finds the shortest chain of groups of one weight, from a node to one that leads at least two
// such groups fewer: from leads a group that the second node has, the second node leads one that the
// third has, and so on. It returns the last node, or -1 if there is no such chain.
func (l *leaders) chain(from, weight int) (to int) {
	if !worthMoving(weight, l.leads[from], slices.Min(l.leads)) {
		return -1
	}
	const unseen, start = -1, -2
	for i := range l.via {
		l.via[i] = unseen
	}
	l.via[from] = start
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		for _, g := range l.led[queue[0]] {
			if l.weight[g] != weight {
				continue
			}
			for _, at := range l.replicas[g] {
				if l.via[at] != unseen {
					continue
				}
				l.via[at] = g
				if worthMoving(weight, l.leads[from], l.leads[at]) {
					return at
				}
				queue = append(queue, at)
			}
		}
	}
	return -1
}

// firstIs returns a copy of nodes with one of them moved to the front.
func firstIs[N comparable](nodes []N, first N) []N {
	others := slices.DeleteFunc(slices.Clone(nodes), func(other N) bool { return other == first })
	return slices.Insert(others, 0, first)
}
