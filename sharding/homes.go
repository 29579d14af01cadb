package sharding

import (
	"cmp"
	"slices"
)

// homes assigns each data shard to a copyset, its home. A replica in another set is a stray.
type homes struct {
	replicas int
	sets     []copyset
	loose    []NodeID        // the staying nodes that are in no set
	setOf    map[NodeID]int  // for the other staying nodes
	spare    map[NodeID]bool // nodes that are loose, or enlarge a set
	home     []int           // by shard
}

type copyset struct {
	nodes  []NodeID
	groups []*Group
	weight int
	closed bool // it gets no more shards, because one of its nodes takes no load
}

// newHomes returns nil if the cluster doesn't use copysets, or has only one.
func newHomes(p *plan) *homes {
	if !p.m.keepsCopysets() {
		return nil
	}
	m := p.m.afterMoves()
	sets := divide(m, p.zones, p.active)
	if sets == nil {
		return nil
	}
	h := &homes{
		replicas: m.Replicas, sets: make([]copyset, len(sets)), home: make([]int, len(m.Groups)+1),
		setOf: make(map[NodeID]int), spare: make(map[NodeID]bool),
	}
	for i, nodes := range sets {
		set := &h.sets[i]
		for j, n := range nodes {
			id := p.active[n]
			set.nodes = append(set.nodes, id)
			set.closed = set.closed || !p.takesLoad(id)
			h.setOf[id] = i
			h.spare[id] = j >= m.Replicas
		}
	}
	for _, id := range p.active {
		if _, inSet := h.setOf[id]; !inSet {
			h.loose = append(h.loose, id)
			h.spare[id] = true
		}
	}
	for i := range m.Groups {
		h.assign(&m.Groups[i], m.weight(&m.Groups[i]), h.nearest(&m.Groups[i]))
	}
	for h.transfer(m) {
	}
	return h
}

// admits reports whether a replica of a shard on a node would be no stray.
func (h *homes) admits(s Shard, id NodeID) bool {
	if h == nil || s == Meta {
		return true
	}
	set, inSet := h.setOf[id]
	return !inSet || set == h.home[s]
}

// rankStray returns 1 for a node outside a shard's home, to sort it after the others.
func (h *homes) rankStray(s Shard, id NodeID) int {
	if h.admits(s, id) {
		return 0
	}
	return 1
}

// strays counts a group's replicas outside its home.
func (h *homes) strays(g *Group) (n int) {
	for _, id := range g.Replicas {
		n += h.rankStray(g.Shard, id)
	}
	return n
}

// onSpares counts a group's replicas on spare nodes.
func (h *homes) onSpares(g *Group) (n int) {
	for _, id := range g.Replicas {
		if h != nil && h.spare[id] {
			n++
		}
	}
	return n
}

// overlap counts a group's replicas in a set.
func (h *homes) overlap(g *Group, set int) (n int) {
	for _, id := range h.sets[set].nodes {
		if g.Holds(id) {
			n++
		}
	}
	return n
}

// nearest returns the set with the most replicas of a group.
func (h *homes) nearest(g *Group) (best int) {
	for _, id := range g.Replicas {
		set, inSet := h.setOf[id]
		if inSet && cmp.Or(h.overlap(g, set)-h.overlap(g, best), best-set) > 0 {
			best = set
		}
	}
	return best
}

func (h *homes) assign(g *Group, weight, set int) {
	h.home[g.Shard] = set
	h.sets[set].groups = append(h.sets[set].groups, g)
	h.sets[set].weight += weight
}

// loadScale is the resolution of a set's load, in parts of a weight.
const loadScale = 1 << 10

// load returns the mean weight on the nodes of a set, times loadScale.
func (h *homes) load(set int) int {
	return loadScale * h.replicas * h.sets[set].weight / len(h.sets[set].nodes)
}

// worthTransferring reports whether two sets become more even if a shard changes its home. Their nodes must
// differ by more than its weight, with a margin because weights are rounded.
func (h *homes) worthTransferring(weight, from, to int) bool {
	return !h.sets[to].closed && h.load(from)-h.load(to) > weight*(loadScale+loadScale/16)
}

// transfer gives one shard a home with less load, and reports whether there was one. It prefers shards that
// need the fewest moves, so a transfer that has begun is completed.
func (h *homes) transfer(m *Map) bool {
	lightest := -1
	for set := range h.sets {
		if !h.sets[set].closed && (lightest < 0 || h.load(set) < h.load(lightest)) {
			lightest = set
		}
	}
	if lightest < 0 {
		return false
	}
	var best *Group
	var bestRank [4]int
	var bestSet int
	consider := func(g *Group, weight, from, to int) {
		if !h.worthTransferring(weight, from, to) {
			return
		}
		rank := [4]int{h.overlap(g, to) - h.overlap(g, from), h.load(from) - h.load(to), weight, -int(g.Shard)}
		if best == nil || slices.Compare(rank[:], bestRank[:]) > 0 {
			best, bestRank, bestSet = g, rank, to
		}
	}
	for from := range h.sets {
		for _, g := range h.sets[from].groups {
			weight := m.weight(g)
			if !h.worthTransferring(weight, from, lightest) {
				continue
			}
			consider(g, weight, from, lightest)
			for _, id := range g.Replicas {
				if to, inSet := h.setOf[id]; inSet {
					consider(g, weight, from, to)
				}
			}
		}
	}
	if best == nil {
		return false
	}
	from := &h.sets[h.home[best.Shard]]
	from.groups = slices.DeleteFunc(from.groups, func(g *Group) bool { return g == best })
	from.weight -= m.weight(best)
	h.assign(best, m.weight(best), bestSet)
	return true
}
