package sharding

import "slices"

// trialRounds limits the rounds of balancing that a plan tries out. Each takes up to 10 ms with 128 nodes.
const trialRounds = 16

// gather plans moves that bring stray replicas home. It reports whether any are needed.
func (p *plan) gather() (needed bool) {
	moves := p.movesHome()
	p.proposeAll(moves)
	if len(moves) > 0 && len(p.moves) == 0 { // a slow move must not keep other nodes empty
		p.balanceWithin(p.homes)
	}
	return len(moves) > 0
}

// gathers reports whether strays should move home now. The right sets are not known while a node is lost, or while
// only some nodes have a zone.
func (p *plan) gathers() bool {
	return p.homes != nil && !p.m.Gathered() && len(p.lost) == 0 && !p.partlyZoned
}

// movesHome returns all the moves that bring stray replicas home.
//
// An even load comes first. Where whole
// shards cannot even out the sets, balance therefore makes a few strays. So there are no moves unless they leave fewer
// strays than balance alone.
func (p *plan) movesHome() []Move {
	if !p.gathers() {
		return nil
	}
	// Balance skips these nodes, and so needs fewer strays. That gain ends when they return.
	if len(p.away)+len(p.drained) > 0 && len(p.withAllNodes().movesHome()) == 0 {
		return nil
	}
	trial := p.trial()
	moves := trial.bringHome()
	if len(moves) == 0 || len(moves) > max(len(p.active), len(p.m.Groups)/ShardsPerNode) { // too many to be needed for balance
		return moves
	}
	balanced := trial.finishBalance()
	if strays, _ := trial.strays(); !balanced || strays == 0 {
		return moves
	}
	if alone := p.trial(); alone.finishBalance() && !trial.improvesOn(alone) {
		return nil
	}
	return moves
}

// improvesOn reports whether a trial has left fewer strays than another. With nodes in no set, the result of
// balancing varies by chance, and every split could reshuffle the cluster. So their weight must also fall by a third.
func (p *plan) improvesOn(other *plan) bool {
	count, weight := p.strays()
	otherCount, otherWeight := other.strays()
	return count < otherCount && (len(p.homes.loose) == 0 || 3*weight < 2*otherWeight)
}

// withAllNodes returns a plan for the same map in which every node takes load.
func (p *plan) withAllNodes() *plan {
	all := newPlan(p.m, Situation{Zones: p.zones})
	all.homes = newHomes(all)
	return all
}

// afterMoves returns a copy of the map in which no shard moves any more. Its groups may be edited.
func (m *Map) afterMoves() *Map {
	after := m.nextEpoch()
	for s := range Shard(len(m.Groups) + 1) {
		g := after.Group(s)
		if g.Moving() {
			g.completeMove()
		}
	}
	return after
}

// trial returns a plan on a copy of the map, in which moves can be tried out.
func (p *plan) trial() *plan {
	m := p.m.afterMoves()
	if g := m.Splitting(); g != nil { // its moves only have to wait
		g.Child = Meta
	}
	trial := newPlan(m, Situation{Zones: p.zones, Away: p.away, Drained: p.drained})
	trial.homes = p.homes
	return trial
}

// finishMoves completes the moves of a trial.
func (p *plan) finishMoves() {
	for _, mv := range p.moves {
		g := p.m.Group(mv.Shard)
		g.Adding, g.Removing = mv.Adding, mv.Removing
		g.completeMove()
	}
	p.moves = nil
	clear(p.busy)
	clear(p.moving)
}

// bringHome makes the moves of a trial that end all strays, as far as nodes take load, and returns them. Shards
// that are nearly home come first, so that few are between two sets at any time.
func (p *plan) bringHome() (moves []Move) {
	var groups []*Group
	for i := range p.m.Groups {
		if g := &p.m.Groups[i]; p.homes.strays(g) > 0 {
			groups = append(groups, g)
		}
	}
	slices.SortStableFunc(groups, func(a, b *Group) int { return p.homes.strays(a) - p.homes.strays(b) })
	staying := make(map[NodeID]int) // the weight that each node will have
	for i := range p.m.Groups {
		g := &p.m.Groups[i]
		for _, id := range g.Replicas {
			if p.homes.admits(g.Shard, id) {
				staying[id] += p.m.weight(g)
			}
		}
	}
	for _, g := range groups {
		for mv, ok := p.homeward(g, staying); ok; mv, ok = p.homeward(g, staying) {
			staying[mv.Adding] += p.m.weight(g)
			moves = append(moves, mv)
			p.add(mv)
			p.finishMoves()
		}
	}
	return moves
}

// homeward returns a move of one of a group's strays to the node of its home that will have the least weight.
// Only the last stray may go to a node in no set, which could otherwise seem to belong to the shard's old set.
func (p *plan) homeward(g *Group, staying map[NodeID]int) (best Move, ok bool) {
	receivers := p.homes.sets[p.homes.home[g.Shard]].nodes
	if p.homes.strays(g) == 1 {
		receivers = slices.Concat(receivers, p.homes.loose)
	}
	for _, from := range g.Replicas {
		if p.homes.admits(g.Shard, from) {
			continue
		}
		for _, to := range receivers {
			if ok && staying[to] >= staying[best.Adding] {
				continue
			}
			if p.takesLoad(to) && p.mayMove(g, from, to) {
				best, ok = Move{Shard: g.Shard, Adding: to, Removing: from}, true
			}
		}
	}
	return best, ok
}

// finishBalance evens out the load of a trial. It returns false if that takes more than trialRounds.
func (p *plan) finishBalance() bool {
	for range trialRounds {
		p.balance()
		if len(p.moves) == 0 {
			return true
		}
		p.finishMoves()
	}
	return false
}

// strays returns the number and the weight of the replicas outside their homes.
func (p *plan) strays() (count, weight int) {
	for i := range p.m.Groups {
		g := &p.m.Groups[i]
		n := p.homes.strays(g)
		count += n
		weight += n * p.m.weight(g)
	}
	return count, weight
}
