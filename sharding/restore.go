package sharding

import "slices"

// Healing scatters a node's replicas, so the sets that a plan derives afterwards can differ from the earlier ones.
// Undoing the heal is cheaper than gathering the shards in those.

// restore plans the moves that give rebuilt replicas back to the nodes that had them in an earlier map. It reports
// whether balancing must wait, because its moves would only have to be undone.
func (p *plan) restore(before *Map) (waits bool) {
	if !p.m.Gathered() {
		return false
	}
	if before == nil {
		return len(p.lost) > 0
	}
	var moves []Move
	for i := range p.m.Groups {
		g := &p.m.Groups[i]
		earlier := before.GroupOf(g.Range.First)
		for _, to := range earlier.Replicas {
			switch {
			case g.Holds(to):
			case p.takesLoad(to):
				waits = waits || !p.movable(g)
				if from := p.substitute(g, earlier, to); from != "" {
					moves = append(moves, Move{Shard: g.Shard, Adding: to, Removing: from})
				}
			case len(p.lost) == 0: // commands don't know the earlier map, and wait for an even load
				return false
			}
		}
	}
	for _, mv := range moves {
		if !p.moving[mv.Shard] {
			p.add(mv)
		}
	}
	return waits || len(moves)+len(p.lost) > 0
}

// substitute returns a node that has joined a group and can pass its replica to an earlier member, or "".
func (p *plan) substitute(g, earlier *Group, to NodeID) NodeID {
	i := slices.IndexFunc(g.Replicas, func(id NodeID) bool { return !earlier.Holds(id) && p.mayMove(g, id, to) })
	if i < 0 {
		return ""
	}
	return g.Replicas[i]
}
