package sharding

import (
	"cmp"
	"slices"
)

// pair is a node that may give a replica to another one.
type pair struct {
	from, to NodeID
	apart    int // how much more weight from has
}

// balance plans moves of replicas from nodes to others that have fewer. Replicas leave their copysets only
// when nothing else is left to do.
func (p *plan) balance() {
	p.balanceWithin(p.homes)
	if p.homes != nil && len(p.moving) == 0 {
		p.balanceWithin(nil)
	}
}

// balanceWithin plans moves that make no strays, first between the nodes with the greatest difference. If h is
// nil, any node may get any shard.
//
// Beside other moves, a replica only moves from above the average to below it. Otherwise, while all new
// nodes are busy, the old ones would even out differences among themselves that are about to change.
func (p *plan) balanceWithin(h *homes) {
	on := make(map[NodeID][]*Group)
	for i := range p.m.Groups {
		for _, id := range p.m.Groups[i].Replicas {
			on[id] = append(on[id], &p.m.Groups[i])
		}
	}
	total := 0
	for _, id := range p.active {
		total += p.held[id]
	}
	excess := func(id NodeID) int { return p.held[id]*len(p.active) - total }
	uneven := p.unevenPairs()
	for _, c := range uneven {
		if p.busy[c.from] || p.busy[c.to] || len(p.moving) > 0 && (excess(c.from) <= 0 || excess(c.to) >= 0) {
			continue
		}
		if s := p.movableShard(h, on[c.from], c.from, c.to); s != Meta {
			p.add(Move{Shard: s, Adding: c.to, Removing: c.from})
		}
	}
	if len(p.moving) == 0 && len(uneven) > 0 {
		p.detour(h, uneven[0], on)
	}
}

// detour helps a node none of whose shards can move to a node with fewer, because they all have a replica in
// that node's zone. It plans a move from a third node that makes no difference greater, and after which the
// third node can take a replica from the first.
func (p *plan) detour(h *homes, c pair, on map[NodeID][]*Group) {
	for _, via := range p.active {
		if !p.takesLoad(via) {
			continue
		}
		for _, g := range on[via] {
			weight := p.m.weight(g)
			if p.held[via]-p.held[c.to] != weight || !h.admits(g.Shard, c.to) || !p.mayMove(g, via, c.to) {
				continue
			}
			p.held[via] -= weight
			next := p.movableShard(h, on[c.from], c.from, via)
			p.held[via] += weight
			if next != Meta {
				p.add(Move{Shard: g.Shard, Adding: c.to, Removing: via})
				return
			}
		}
	}
}

// takesLoad reports whether a node may get replicas merely for balance.
func (p *plan) takesLoad(id NodeID) bool {
	return p.isAway(id) == 0 && !slices.Contains(p.drained, id)
}

// mayMove reports whether a replica can move to another node without bringing the shard's replicas closer together.
func (p *plan) mayMove(g *Group, from, to NodeID) bool {
	if g.Holds(to) || !p.movable(g) {
		return false
	}
	old, next := p.zones.place(from), p.zones.place(to)
	if old == next {
		return true
	}
	surplus := 0 // how many more replicas the old place has than the next one
	for _, id := range g.Replicas {
		switch at := p.zones.place(id); {
		case at != old && at != next, slices.Contains(p.leaving, id):
		case at == old:
			surplus++
		default:
			surplus--
		}
	}
	return surplus > 0
}

// unevenPairs returns the pairs of nodes whose weights differ, the greatest difference first.
func (p *plan) unevenPairs() (pairs []pair) {
	for _, from := range p.active {
		for _, to := range p.active {
			if apart := p.held[from] - p.held[to]; apart > 0 && p.takesLoad(to) && !p.busy[from] && !p.busy[to] {
				pairs = append(pairs, pair{from, to, apart})
			}
		}
	}
	slices.SortFunc(pairs, func(a, b pair) int {
		return cmp.Or(b.apart-a.apart, cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to))
	})
	return pairs
}

// movableShard returns one of from's data shards that can move to another node without bringing its
// replicas closer together, or Meta if there is none. It prefers one that spare nodes hold already, because
// they may become a copyset. Then it prefers the heaviest.
func (p *plan) movableShard(h *homes, groups []*Group, from, to NodeID) (chosen Shard) {
	var best [2]int
	heldFrom, heldTo := p.held[from], p.held[to]
	for _, g := range groups {
		weight := p.m.weight(g)
		if !worthMoving(weight, heldFrom, heldTo) || !h.admits(g.Shard, to) {
			continue
		}
		rank := [2]int{h.onSpares(g), weight}
		if chosen != Meta && slices.Compare(rank[:], best[:]) <= 0 {
			continue
		}
		if p.mayMove(g, from, to) {
			chosen, best = g.Shard, rank
		}
	}
	return chosen
}
