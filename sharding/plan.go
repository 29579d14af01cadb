package sharding

import (
	"cmp"
	"slices"
)

// plan has the facts on which the choice of the next move depends.
type plan struct {
	m        *Map
	zones    Zones
	away     []NodeID // nodes that are unavailable
	lost     []NodeID // unavailable nodes whose replicas should be rebuilt elsewhere
	down     []NodeID // see Situation
	drained  []NodeID
	excluded []NodeID // slow or drained nodes
	active   []NodeID // nodes that are not leaving, sorted
	leaving  []NodeID
	homes    *homes // nil without copysets

	partlyZoned bool // only some nodes have a zone

	// The maps are only looked up, never iterated.
	held   map[NodeID]int  // weight of the replicas of data shards, after the moves
	busy   map[NodeID]bool // nodes that gain or lose a replica
	moving map[Shard]bool
	moves  []Move // the planned ones; the map has the others

	shares    map[NodeID]int // see fairShares; nil in a trial
	vacancies map[NodeID]int // see countVacancies; nil in a trial
	deferred  []Move         // their receivers must give first
}

func newPlan(m *Map, now Situation) *plan {
	p := &plan{
		m: m, zones: now.Zones, active: m.Active(), partlyZoned: len(m.Unzoned(now.Zones)) > 0,
		away: slices.Concat(now.Away, now.Lost), lost: now.Lost, down: now.Down,
		drained: now.Drained, excluded: slices.Concat(now.Slow, now.Drained),
		held: make(map[NodeID]int), busy: make(map[NodeID]bool), moving: make(map[Shard]bool),
	}
	for _, n := range m.Nodes {
		if n.Leaving {
			p.leaving = append(p.leaving, n.ID)
		}
	}
	for i := range m.Groups {
		g := &m.Groups[i]
		weight := m.weight(g)
		for _, id := range g.Replicas {
			p.held[id] += weight
		}
	}
	for _, mv := range m.Moves() {
		if !slices.Contains(now.Stuck, mv.Shard) {
			p.count(mv)
		}
	}
	for _, s := range now.Stuck {
		p.moving[s] = true
	}
	return p
}

// count takes a move into account.
func (p *plan) count(mv Move) {
	p.moving[mv.Shard] = true
	weight := 0
	if mv.Shard != Meta {
		weight = p.m.weight(p.m.Group(mv.Shard))
	}
	if mv.Adding != "" {
		p.held[mv.Adding] += weight
	}
	if mv.Removing != "" {
		p.held[mv.Removing] -= weight
	}
	p.occupy(mv)
}

// occupy keeps the nodes of a move out of other moves.
func (p *plan) occupy(mv Move) {
	if mv.Adding != "" {
		p.busy[mv.Adding] = true
	}
	if mv.Removing != "" && p.isAway(mv.Removing) == 0 { // the replicas of a lost node are rebuilt in parallel
		p.busy[mv.Removing] = true
	}
}

// add plans a move. It returns false if one of its nodes is busy.
func (p *plan) add(mv Move) bool {
	if p.busy[mv.Adding] || p.busy[mv.Removing] {
		return false
	}
	p.count(mv)
	p.moves = append(p.moves, mv)
	return true
}

// movable reports whether a group can begin a move.
func (p *plan) movable(g *Group) bool { return g.Child == Meta && !p.moving[g.Shard] }

// Plan returns the moves towards the desired placement that can begin now, beside those in progress.
// A node gains or loses one replica at a time, unless it is away. A shard that is splitting doesn't move.
// The result depends only on the arguments, so every node gets the same one. A node
// that is away gets a replica only if copies are missing and no other node can take one, and only
// after all moves that do not involve such nodes: waiting for an absent node must not delay other
// shards. The order is:
//
//  1. leaving nodes lose their replicas, first those of shards that have no majority without them.
//     The receiver is in a zone with the fewest replicas of the shard; among these nodes it is the
//     heir, else the one with the fewest replicas. There is none if the shard has enough replicas
//     anyway;
//  2. shards with too few replicas get one, those with too many lose one. A data shard should have
//     Map.Replicas, the meta group three, or five in clusters of five nodes or more, but never
//     more than there are nodes. Then the replicas of lost nodes are rebuilt;
//  3. the numbers of a shard's replicas in two zones should differ by at most one, unless the zone
//     with fewer has no more nodes. One zone has a majority only where that cannot be avoided.
//     This waits until all nodes that stay have a zone: while they are given theirs one by one,
//     the best place is not known;
//  4. if the cluster uses copysets, each data shard should be within one. This waits like the third
//     kind, and while a node is lost. Once the shards are Gathered, only heals are undone (Situation.BeforeHeal);
//  5. the numbers of data shards' replicas on two nodes should differ by at most one, as far as
//     this brings no shard's replicas closer together. Shards that have been split count by their
//     slots.
//
// No move takes a node for which a more urgent one waits, and the last three kinds begin only when no earlier
// one waits. There is one exception: a node that has more than its share gives replicas away before it
// takes another, unless that shard has an unavailable replica.
//
// Executed with WithMove and WithMoved, the moves terminate. Parallel ones have different shards and
// receivers, so their effects add up. The first
// kind lowers the number of replicas on leaving nodes, which no other kind raises, and the second
// brings each shard to its number once. The third lowers the sum of the squares of the shards'
// replicas in each zone, which later kinds do not raise. The number of the fourth is limited: see
// WithCopysets. The fifth lowers the sum of the squares of the nodes' replicas, or leaves it unchanged so
// that the next move lowers it (detour).
func (m *Map) Plan(now Situation) []Move {
	p := newPlan(m, now)
	if now.Degraded || len(now.Stuck) > 0 {
		p.repair(p.rebuild, p.keepingCopies(p.evacuate), p.keepingCopies(p.leave), p.grow)
		return p.moves
	}
	p.homes, p.shares = newHomes(p), p.fairShares()
	p.vacancies = p.countVacancies()
	switch {
	case p.repair(p.evacuate, p.leave, p.resize, p.rebuild), p.spreadZones():
		p.makeRoom()
	case p.restore(now.BeforeHeal), p.gather():
	default:
		p.balance()
	}
	p.avoidDeadlock()
	return p.moves
}

// repair plans the moves that the rules ask for, the most urgent rule first. It reports whether any
// are needed.
func (p *plan) repair(rules ...func(*Group) (Move, bool)) (needed bool) {
	var waiting []Move // for nodes that are away
	for _, next := range rules {
		var postponed []Move
		for s := range Shard(len(p.m.Groups) + 1) {
			g := p.m.Group(s)
			if !p.movable(g) {
				continue
			}
			switch mv, ok := next(g); {
			case !ok:
			case p.isAway(mv.Adding) == 0:
				needed = true
				if !p.propose(mv) {
					postponed = append(postponed, mv)
				}
			default:
				waiting = append(waiting, mv)
			}
		}
		for _, mv := range postponed { // less urgent moves must not delay these further
			p.occupy(mv)
		}
	}
	if !needed && len(waiting) > 0 {
		p.add(waiting[0])
	}
	return needed || len(waiting) > 0
}

// wanted returns how many replicas a group should have.
func (p *plan) wanted(g *Group) int {
	if g.Shard == Meta {
		return p.wantedMeta()
	}
	return min(p.m.Replicas, len(p.active))
}

// countPlaces counts a group's replicas in each place, except those on leaving nodes.
func (p *plan) countPlaces(g *Group) map[place]int {
	perPlace := make(map[place]int)
	for _, id := range g.Replicas {
		if !slices.Contains(p.leaving, id) {
			perPlace[p.zones.place(id)]++
		}
	}
	return perPlace
}

// evacuate is leave for a group that has no majority without its leaving nodes, because these may
// stop before they have handed everything over.
func (p *plan) evacuate(g *Group) (Move, bool) {
	staying := 0
	for _, id := range g.Replicas {
		staying += 1 - rankLast(p.leaving, id)
	}
	if 2*staying > len(g.Replicas) {
		return Move{}, false
	}
	return p.leave(g)
}

// leave moves a replica off a leaving node. If the group has enough replicas without it, the
// replica is only removed. Otherwise the same move adds a replacement, so that neither the copies
// on staying nodes nor the copies in total become fewer.
func (p *plan) leave(g *Group) (Move, bool) {
	staying := 0
	var leaving Node
	for _, id := range g.Replicas {
		switch {
		case !slices.Contains(p.leaving, id):
			staying++
		case leaving.ID == "" || p.isAway(id) > p.isAway(leaving.ID): // the majority may need the one that works
			leaving, _ = p.m.Node(id)
		}
	}
	if leaving.ID == "" {
		return Move{}, false
	}
	mv := Move{Shard: g.Shard, Removing: leaving.ID}
	if staying < p.wanted(g) { // so there is a staying node without a replica
		mv.Adding = p.receiver(g, leaving.Heir)
	}
	return mv, true
}

// resize brings a group closer to its desired number of replicas. The meta group has too many when
// a cluster of five nodes has shrunk to four.
func (p *plan) resize(g *Group) (Move, bool) {
	if _, leaves := p.leave(g); leaves {
		return Move{}, false // the leaving replica must go, not one that stays
	}
	switch {
	case len(g.Replicas) < p.wanted(g):
		return Move{Shard: g.Shard, Adding: p.receiver(g, "")}, true
	case len(g.Replicas) > p.wanted(g):
		return Move{Shard: g.Shard, Removing: p.surplusReplica(g)}, true
	}
	return Move{}, false
}

// isAway returns 1 for a node that is unavailable, to sort it after the others.
func (p *plan) isAway(id NodeID) int { return rankLast(p.away, id) }

// rankLast returns 1 for one of the nodes, and 0 for any other.
func rankLast(nodes []NodeID, id NodeID) int {
	if slices.Contains(nodes, id) {
		return 1
	}
	return 0
}

// receiver chooses the node that gets a replica of a group, among the staying nodes without one. It
// prefers the places with the fewest replicas of the group; among their nodes the heir, then one of the group's
// copyset that has room, then the node with the fewest replicas, excluded ones last. If a replica is unavailable,
// copysets don't count, so that many nodes can rebuild at once.
func (p *plan) receiver(g *Group, heir NodeID) (best NodeID) {
	perPlace := p.countPlaces(g)
	homeward := p.gathers() && !p.lacksCopy(g)
	var bestRank [6]int
	for _, id := range p.active {
		if g.Holds(id) {
			continue
		}
		rank := [6]int{p.isAway(id), perPlace[p.zones.place(id)], 1, rankLast(p.excluded, id), 0, p.held[id]}
		if g.Shard != Meta && len(g.Replicas) < p.wanted(g) && p.vacancies[id] > 0 {
			rank[5] = loadScale * p.excess(id) / p.vacancies[id] // first the node that can least afford to miss one
		}
		if id == heir {
			rank[2] = 0
		}
		if homeward {
			rank[4] = p.homes.rankStray(g.Shard, id)
			if p.overfills(id, g) { // zones may leave only this node of the copyset, and balancing would make a stray anyway
				rank[4] = 2
			}
		}
		if best == "" || slices.Compare(rank[:], bestRank[:]) < 0 {
			best, bestRank = id, rank
		}
	}
	return best
}

// surplusReplica chooses the node that loses a replica of a group with too many. Unavailable nodes come first, so that
// the group keeps a majority. The other criteria save later copies: the most crowded place, a stray, and the
// fullest node. Ties spare the first node, which leads.
func (p *plan) surplusReplica(g *Group) NodeID {
	perPlace := p.countPlaces(g)
	rank := func(id NodeID) []int {
		rank := []int{rankLast(p.lost, id), rankLast(p.down, id), p.isAway(id)}
		crowd, excluded := perPlace[p.zones.place(id)], rankLast(p.excluded, id)
		switch {
		case g.Shard == Meta:
			return append(rank, crowd)
		case p.wanted(g) == 1: // the leaders are spread evenly already
			return append(rank, excluded)
		}
		return append(rank, crowd, p.homes.rankStray(g.Shard, id), excluded, p.excess(id))
	}
	leaderLast := slices.Clone(g.Replicas)
	slices.Reverse(leaderLast) // ties go to the first
	return slices.MaxFunc(leaderLast, func(a, b NodeID) int { return slices.Compare(rank(a), rank(b)) })
}

// spreadZones plans moves out of zones that have at least two more of a group's replicas than the
// receiver's zone. It reports whether any are needed.
func (p *plan) spreadZones() (needed bool) {
	if p.partlyZoned {
		return false
	}
	for s := range Shard(len(p.m.Groups) + 1) {
		g := p.m.Group(s)
		perPlace := p.countPlaces(g)
		if len(perPlace) == len(g.Replicas) || !p.movable(g) {
			continue
		}
		to := p.receiver(g, "")
		if to == "" || p.isAway(to) > 0 {
			continue
		}
		leaderLast := slices.Concat(g.Replicas[1:], g.Replicas[:1]) // ties go to the first
		from := slices.MaxFunc(leaderLast, func(a, b NodeID) int {
			return cmp.Or(perPlace[p.zones.place(a)]-perPlace[p.zones.place(b)], p.isAway(a)-p.isAway(b), p.held[a]-p.held[b])
		})
		if perPlace[p.zones.place(from)]-perPlace[p.zones.place(to)] >= 2 {
			needed = true
			p.propose(Move{Shard: s, Adding: to, Removing: from})
		}
	}
	return needed
}
