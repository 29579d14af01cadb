package sharding

import (
	"slices"
	"sort"
)

// A node gives before it takes. Otherwise, one that changes its copyset would hold the shards of both sets, and one that
// must take replicas for the sake of zones would hold them in addition to those that other nodes can take.

// fairShares returns the weight that each staying node has if the load is as even as the zones allow.
func (p *plan) fairShares() map[NodeID]int {
	all := 0
	for i := range p.m.Groups {
		all += p.m.weight(&p.m.Groups[i])
	}
	replicas := min(p.m.Replicas, len(p.active))
	placeOf, sizes := p.zones.number(p.active)
	ceiling := maxPerPlace(sizes, replicas)
	inPlace := func(size, level int) int {
		return min(max(size*level, all*min(size, ceiling-1)), all*min(size, ceiling))
	}
	level := sort.Search(all, func(level int) bool {
		total := 0
		for _, size := range sizes {
			total += inPlace(size, level)
		}
		return total >= all*replicas
	})
	shares := make(map[NodeID]int, len(p.active))
	for i, id := range p.active {
		size := sizes[placeOf[i]]
		shares[id] = inPlace(size, level) / size
	}
	return shares
}

// countVacancies returns the weight of the shards that lack replicas and that each node could join.
func (p *plan) countVacancies() map[NodeID]int {
	vacancies := make(map[NodeID]int)
	for i := range p.m.Groups {
		g := &p.m.Groups[i]
		nodes := g.Nodes()
		if len(nodes) >= p.wanted(g) {
			continue
		}
		weight := p.m.weight(g)
		for _, id := range p.active {
			if !slices.Contains(nodes, id) {
				vacancies[id] += weight
			}
		}
	}
	return vacancies
}

// excess returns by how much a node's weight exceeds its share; it is negative if the node has less.
func (p *plan) excess(id NodeID) int { return p.held[id] - p.shares[id] }

// overfills reports whether another replica would put a node more than a quarter, and more than that replica, above its share.
func (p *plan) overfills(id NodeID, g *Group) bool {
	return g.Shard != Meta && p.excess(id) > 0 && 4*(p.excess(id)+p.m.weight(g)) > p.shares[id]
}

// keepsShares reports whether moves may wait for room. Those of a heal or a replacement don't, and the shares are
// not known while only some nodes have a zone.
func (p *plan) keepsShares() bool {
	return p.shares != nil && !p.m.Gathered() && len(p.lost) == 0 && !p.partlyZoned
}

// mustGiveFirst reports whether a move should wait until its receiver has given a replica away.
func (p *plan) mustGiveFirst(mv Move) bool {
	g := p.m.Group(mv.Shard)
	if !p.keepsShares() || mv.Shard == Meta || mv.Adding == "" || p.lacksCopy(g) {
		return false
	}
	if mv.Removing == "" { // the shares include the missing replicas, so other nodes have more room
		return p.excess(mv.Adding)+p.m.weight(g)/2 > 0
	}
	giver, _ := p.m.Node(mv.Removing)
	return giver.Heir != mv.Adding && p.excess(mv.Adding) > 0
}

// lacksCopy reports whether one of a group's replicas is unavailable.
func (p *plan) lacksCopy(g *Group) bool {
	return slices.ContainsFunc(g.Replicas, func(id NodeID) bool { return p.isAway(id) > 0 })
}

// propose is add, but defers the move if its receiver must give first. It returns false only if a node is busy.
func (p *plan) propose(mv Move) bool {
	if p.mustGiveFirst(mv) {
		p.deferred = append(p.deferred, mv)
		return true
	}
	return p.add(mv)
}

// proposeAll proposes those of a trial's moves that don't depend on an earlier one.
func (p *plan) proposeAll(moves []Move) {
	for _, mv := range moves {
		if p.mayMove(p.m.Group(mv.Shard), mv.Removing, mv.Adding) {
			p.propose(mv)
		}
	}
}

// makeRoom lets less urgent moves relieve the receivers of deferred ones.
func (p *plan) makeRoom() {
	if len(p.deferred) == 0 {
		return
	}
	p.proposeAll(p.trial().bringHome())
	if len(p.moving) == 0 {
		p.balanceWithin(p.homes)
	}
}

// avoidDeadlock lets the receiver with the least excess take its replica if nothing else can move.
func (p *plan) avoidDeadlock() {
	if len(p.moving) == 0 && len(p.deferred) > 0 {
		p.add(slices.MinFunc(p.deferred, func(a, b Move) int { return p.excess(a.Adding) - p.excess(b.Adding) }))
	}
}
