package sharding

import (
	"cmp"
	"slices"
)

// partition divides the staying nodes into copysets. Nodes and places are given by their index.
type partition struct {
	replicas int
	placeOf  []int   // by node
	shared   [][]int // by two nodes: the weight of the shards that both hold
	holders  [][]int // by group: its staying nodes
	free     []bool  // by node: whether it is in no set yet
	left     []int   // by place: its free nodes
	floor    []int   // by place: the minimum number of a shard's replicas
	ceiling  int     // the maximum number of a shard's replicas in one place
	missing  int     // how many more sets there is room for
	sets     [][]int
}

// divide returns as many copysets as the zones allow. Each has a core of Map.Replicas nodes that are spread like
// the replicas of a shard. Spare nodes enlarge one set, unless zones restrict which shards they can take. Then
// they are in no set and relieve all: if zones have 4, 3 and 3 nodes, no three disjoint sets load them evenly.
func divide(m *Map, zones Zones, nodes []NodeID) [][]int {
	p := newPartition(m, zones, nodes)
	if p.missing < 2 {
		return nil
	}
	p.keepCores()
	for p.missing > 0 {
		p.take(p.newCore())
	}
	slices.SortFunc(p.sets, func(a, b []int) int { return slices.Min(a) - slices.Min(b) })
	if places := len(p.left); places == 1 || places == len(nodes) {
		p.addSpares()
	}
	return p.sets
}

func newPartition(m *Map, zones Zones, nodes []NodeID) *partition {
	p := &partition{replicas: m.Replicas}
	p.placeOf, p.left = zones.number(nodes)
	for range nodes {
		p.free = append(p.free, true)
		p.shared = append(p.shared, make([]int, len(nodes)))
	}
	for i := range m.Groups {
		p.addGroup(&m.Groups[i], m.weight(&m.Groups[i]), nodes)
	}
	p.ceiling = maxPerPlace(p.left, p.replicas)
	for _, size := range p.left {
		p.floor = append(p.floor, min(size, p.ceiling-1))
	}
	for p.suffice(p.left, p.missing+1) {
		p.missing++
	}
	return p
}

func (p *partition) addGroup(g *Group, weight int, nodes []NodeID) {
	var holders []int
	for _, id := range g.Replicas {
		if at, stays := slices.BinarySearch(nodes, id); stays {
			holders = append(holders, at)
		}
	}
	slices.Sort(holders) // a change of leaders must not change the sets
	for _, a := range holders {
		for _, b := range holders {
			p.shared[a][b] += weight
		}
	}
	p.holders = append(p.holders, holders)
}

// maxPerPlace returns how many of a shard's replicas must share a place, given the number of nodes in each.
func maxPerPlace(places []int, replicas int) (n int) {
	for n < replicas && room(places, n) < replicas {
		n++
	}
	return n
}

// room returns how many nodes the places offer if each gives at most limit.
func room(places []int, limit int) (nodes int) {
	for _, size := range places {
		nodes += min(size, limit)
	}
	return nodes
}

// suffice reports whether places with the given numbers of nodes can form a number of cores.
func (p *partition) suffice(left []int, cores int) bool {
	for at, size := range left {
		if size < cores*p.floor[at] {
			return false
		}
	}
	return room(left, cores*p.ceiling) >= cores*p.replicas
}

// viable reports whether nodes can become a core, or a part of one, and leave enough for the other cores.
func (p *partition) viable(nodes []int) bool {
	left, used := slices.Clone(p.left), make([]int, len(p.left))
	for _, n := range nodes {
		at := p.placeOf[n]
		if !p.free[n] || used[at] == p.ceiling {
			return false
		}
		left[at]--
		used[at]++
	}
	for range p.replicas - len(nodes) {
		at := p.nextPlace(left, used)
		if at < 0 {
			return false
		}
		left[at]--
		used[at]++
	}
	for at := range used {
		if used[at] < p.floor[at] {
			return false
		}
	}
	return p.suffice(left, p.missing-1)
}

// nextPlace returns a place that an incomplete core needs, or else the one that can best spare a node; -1 if none can.
func (p *partition) nextPlace(left, used []int) int {
	best := -1
	for at := range left {
		switch {
		case left[at] == 0 || used[at] == p.ceiling:
		case used[at] < p.floor[at]:
			return at
		case best < 0 || left[at] > left[best]:
			best = at
		}
	}
	return best
}

func (p *partition) take(core []int) {
	for _, n := range core {
		p.free[n] = false
		p.left[p.placeOf[n]]--
	}
	p.sets = append(p.sets, core)
	p.missing--
}

// affinity returns how much the nodes of one list share with other nodes of a second list.
func (p *partition) affinity(these, those []int) (weight int) {
	for _, a := range these {
		for _, b := range those {
			if a != b {
				weight += p.shared[a][b]
			}
		}
	}
	return weight
}

// keepCores makes cores of nodes that already hold a shard together, first those that share the most.
func (p *partition) keepCores() {
	slices.SortFunc(p.holders, func(a, b []int) int {
		return cmp.Or(p.affinity(b, b)-p.affinity(a, a), slices.Compare(a, b))
	})
	for _, nodes := range slices.CompactFunc(p.holders, slices.Equal) {
		if p.missing > 0 && len(nodes) == p.replicas && p.viable(nodes) {
			p.take(slices.Clone(nodes))
		}
	}
}

// newCore forms a core of free nodes. Ties go by name, so that empty nodes stay together while they fill.
func (p *partition) newCore() (core []int) {
	for len(core) < p.replicas {
		best, bestAffinity := -1, -1
		for n, free := range p.free {
			if !free || slices.Contains(core, n) {
				continue
			}
			affinity := p.affinity([]int{n}, core)
			if affinity > bestAffinity && p.viable(append(core, n)) {
				best, bestAffinity = n, affinity
			}
		}
		core = append(core, best) // a viable part can always be completed
	}
	return core
}

// addSpares adds the free nodes to the set with which they share the most, or else to the fullest. They all join
// the same set, because only then can whole shards always be dealt out evenly.
func (p *partition) addSpares() {
	var spares []int
	for n, free := range p.free {
		if free {
			spares = append(spares, n)
		}
	}
	slices.SortStableFunc(p.sets, func(a, b []int) int {
		return cmp.Or(p.affinity(spares, b)-p.affinity(spares, a), p.affinity(b, b)-p.affinity(a, a))
	})
	p.sets[0] = append(p.sets[0], spares...)
}
