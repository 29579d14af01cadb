package sharding

import (
	"cmp"
	"slices"
)

// Copysets are disjoint sets of nodes, each of which holds whole shards. A batch then needs one node of each
// set, and few pairs of nodes share a shard (A. Cidon et al., "Copysets", USENIX ATC 2013).
//
// The sets are not stored. Each plan derives them from where the replicas are, and its moves strengthen that
// choice. The map only records whether the cluster uses copysets. See docs/decisions/0055-copysets.md.

// copysetsMark is the range of the meta group in the map of a cluster that uses copysets. Released clients
// ignore that range, whereas they would refuse a new field.
var copysetsMark = Range{First: 2, Last: 2}

// UsesCopysets reports whether plans gather the shards in copysets. Otherwise they only even out the load.
func (m *Map) UsesCopysets() bool { return m.Meta.Range == copysetsMark }

// WithCopysets returns a copy of the map with the next epoch, whose plans gather the shards in copysets.
func (m *Map) WithCopysets() (*Map, error) {
	next := m.nextEpoch()
	next.Meta.Range = copysetsMark
	return next.validated()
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
// the replicas of a shard. Spare nodes enlarge a set if they can take an equal share of its load. The others,
// such as the fourth node of a zone when the other two zones have three, are in no set and relieve all of them.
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
	p.addSpares()
	return p.sets
}

func newPartition(m *Map, zones Zones, nodes []NodeID) *partition {
	p := &partition{replicas: m.Replicas}
	places := make(map[place]int)
	for _, id := range nodes {
		at, known := places[zones.place(id)]
		if !known {
			at = len(places)
			places[zones.place(id)] = at
			p.left = append(p.left, 0)
		}
		p.left[at]++
		p.placeOf = append(p.placeOf, at)
		p.free = append(p.free, true)
		p.shared = append(p.shared, make([]int, len(nodes)))
	}
	for i := range m.Groups {
		p.addGroup(&m.Groups[i], m.weight(&m.Groups[i]), nodes)
	}
	for p.ceiling < p.replicas && room(p.left, p.ceiling) < p.replicas {
		p.ceiling++
	}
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

// addSpares adds the free nodes to the set with which they share the most. They all join the same one if they
// can, because only then whole shards can always be dealt out evenly.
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
	for _, n := range spares {
		for i, set := range p.sets {
			if larger := append(slices.Clone(set), n); p.sharesEqually(larger) {
				p.sets[i] = larger
				break
			}
		}
	}
}

// sharesEqually reports whether the zones let all nodes of a set hold equally much.
func (p *partition) sharesEqually(set []int) bool {
	used := make([]int, len(p.left))
	for _, n := range set {
		used[p.placeOf[n]]++
	}
	for at, nodes := range used {
		if nodes*p.replicas > p.ceiling*len(set) || nodes*p.replicas < p.floor[at]*len(set) {
			return false
		}
	}
	return true
}
