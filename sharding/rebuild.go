package sharding

import "slices"

// Situation is what the choice of moves depends on, besides the map.
type Situation struct {
	Zones Zones
	Away  []NodeID // nodes for which no move waits; see Map.Plan
	// Lost nodes have been away for so long that other nodes should take their replicas. A replica stays if it could
	// only move to a zone that has as many of the shard's replicas as its own. Otherwise one zone could get a majority,
	// and with it the only copies of a write. So with three replicas, losing one of three zones moves no data.
	Lost []NodeID
	// Down nodes may return soon. Other moves wait for them, but a lost replica does not.
	Down []NodeID
	// Slow and Drained nodes are the last choice for a missing replica. Drained ones get none for balance.
	Slow, Drained []NodeID
	// Stuck shards cannot change their replicas now. If one is moving, its nodes are free for other moves.
	Stuck []Shard
	// Degraded means that some shards have fewer copies than the map shows, which Stuck implies. Then
	// replicas move only off lost and leaving nodes, and no working one goes without a replacement. Data shards
	// with too few replicas still get more.
	Degraded bool
	// BeforeHeal is the map from before the replicas of lost nodes were rebuilt, or nil. It must have the same nodes.
	// If the shards are Gathered, a node that is no longer lost gets exactly these replicas back.
	BeforeHeal *Map
}

// keepingCopies restricts a rule to the moves that leave a group as many working replicas as it has.
func (p *plan) keepingCopies(rule func(*Group) (Move, bool)) func(*Group) (Move, bool) {
	return func(g *Group) (Move, bool) {
		mv, ok := rule(g)
		return mv, ok && (mv.Adding != "" || p.isAway(mv.Removing) > 0)
	}
}

// grow adds a missing replica to a data shard of a degraded cluster. It waits for no node, because the outage may
// last: the receiver and a majority of the shard's nodes must be up.
func (p *plan) grow(g *Group) (Move, bool) {
	if g.Shard == Meta || len(g.Replicas) >= p.wanted(g) {
		return Move{}, false
	}
	strict := *p
	strict.away = slices.Concat(p.away, p.down)
	absent := 0
	for _, id := range g.Replicas {
		absent += strict.isAway(id)
	}
	mv, ok := strict.resize(g)
	return mv, ok && 2*absent < len(g.Replicas) && strict.isAway(mv.Adding) == 0
}

func (p *plan) isLost(id NodeID) bool { return slices.Contains(p.lost, id) }

// rebuild moves a replica off a lost node, if the group has a majority that can agree to it.
func (p *plan) rebuild(g *Group) (Move, bool) {
	lost := slices.DeleteFunc(slices.Clone(g.Replicas), func(id NodeID) bool { return !p.isLost(id) })
	if 2*len(lost) >= len(g.Replicas) {
		return Move{}, false
	}
	for _, from := range lost {
		if to := p.rebuilder(g, from); to != "" {
			return Move{Shard: g.Shard, Adding: to, Removing: from}, true
		}
	}
	return Move{}, false
}

// rebuilder chooses the node that takes a lost replica, or "" if none can. Unlike receiver, it
// prefers idle nodes among the healthy ones, because the copy is more urgent than the balance.
func (p *plan) rebuilder(g *Group, from NodeID) (best NodeID) {
	var bestRank [4]int
	for _, id := range p.active {
		if p.isAway(id) > 0 || !p.mayMove(g, from, id) {
			continue
		}
		rank := [4]int{rankLast(p.down, id), rankLast(p.excluded, id), 0, p.held[id]}
		if p.busy[id] {
			rank[2] = 1
		}
		if best == "" || slices.Compare(rank[:], bestRank[:]) < 0 {
			best, bestRank = id, rank
		}
	}
	return best
}

// wantedMeta returns how many replicas the meta group should have. With two of five on lost nodes,
// it would survive no further failure. So if only three nodes are left, in different places, it
// shrinks to these, and grows again as others return.
func (p *plan) wantedMeta() int {
	const few = 3
	voters := metaVoters(len(p.active))
	left := slices.DeleteFunc(slices.Clone(p.active), p.isLost)
	switch {
	case len(left) >= voters || voters <= few:
		return voters
	case len(left) == few && len(p.countPlaces(&Group{Replicas: left})) == few:
		return few
	}
	return min(voters, max(len(left), len(p.m.Meta.Replicas)))
}
