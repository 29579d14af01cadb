package sharding

import "slices"

// Clients of 0.3.0 and older read only maps with at most MaxNodes nodes, one move and no split shards. They get a
// view of every other map: it has a shard for each lane, and the map's epoch. So they number their writes
// like all other clients. If the map has Lanes, every node relays their requests to the real shards.

// viewMark is the range of the meta group in a view. Those clients ignore it.
var viewMark = Range{First: 1, Last: 1}

// IsView reports whether the map is a view, and not the whole map.
func (m *Map) IsView() bool { return m.Meta.Range == viewMark }

// View returns the map as clients of 0.3.0 and older can read it. A lane is on the nodes of its first shard, as far
// as the view has them. While any shard moves, so does one of the view, unless that has a single node.
func (m *Map) View() *Map {
	moves := m.Moves()
	if m.Lanes == 0 && len(moves) <= 1 {
		return m
	}
	view := &Map{Cluster: m.Cluster, Epoch: m.Epoch, Replicas: m.Replicas, Nodes: m.viewNodes(), Groups: make([]Group, m.LaneCount())}
	view.Meta = view.viewGroup(&m.Meta, viewMark)
	for i := range view.Groups {
		view.Groups[i] = view.viewGroup(m.Group(Shard(i+1)), m.Lane(i))
	}
	if len(moves) > 0 {
		view.showMove(m, moves[0])
	}
	return view
}

// viewNodes returns the MaxNodes nodes that the readers of a view need most, sorted: those of the meta group,
// those whose removal an operator may be waiting for, and the leaders of lanes.
func (m *Map) viewNodes() []Node {
	if len(m.Nodes) <= MaxNodes {
		return m.Nodes
	}
	wanted := slices.Concat(m.Active()[:1], m.Meta.Nodes()) // a valid map has a node that stays
	for _, n := range m.Nodes {
		if n.Leaving {
			wanted = append(wanted, n.ID)
		}
	}
	for i := range m.LaneCount() {
		wanted = append(wanted, m.Group(Shard(i + 1)).Replicas[0])
	}
	shown := make(map[NodeID]bool)
	for _, id := range append(wanted, m.Active()...) {
		if len(shown) < MaxNodes {
			shown[id] = true
		}
	}
	var nodes []Node
	for _, n := range m.Nodes {
		n.Heir = ""
		if shown[n.ID] {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// viewGroup returns a view's group for a real one. A node that is receiving the shard counts as a replica,
// since it may already lead.
func (m *Map) viewGroup(g *Group, slots Range) Group {
	nodes := slices.DeleteFunc(slices.Clone(g.Nodes()), func(id NodeID) bool {
		_, shown := m.index(id)
		return !shown
	})
	for i := int(g.Shard); len(nodes) < min(len(g.Replicas), len(m.Nodes)); i++ {
		if id := m.Nodes[i%len(m.Nodes)].ID; !slices.Contains(nodes, id) {
			nodes = append(nodes, id)
		}
	}
	return Group{Shard: g.Shard, Generation: g.Generation, Range: slots, Replicas: nodes}
}

// showMove makes the view's group move that has the slots of a moving shard, with the same nodes if possible.
func (m *Map) showMove(whole *Map, mv Move) {
	g := &m.Meta
	if mv.Shard != Meta {
		g = m.GroupOf(whole.Group(mv.Shard).Range.First)
	}
	if _, shown := m.index(mv.Adding); shown && !slices.Equal(g.Replicas, []NodeID{mv.Adding}) {
		g.Replicas = slices.DeleteFunc(g.Replicas, func(id NodeID) bool { return id == mv.Adding })
		g.Adding = mv.Adding
	}
	switch {
	case len(g.Nodes()) == 1:
	case g.Holds(mv.Removing):
		g.Removing = mv.Removing
	case g.Adding == "":
		g.Removing = g.Replicas[len(g.Replicas)-1]
	}
}

// SettledView is View, but if no shard of the map has to move, neither has any of the view: its lanes are
// spread evenly over the nodes. In 0.3.0 and older, `manykv node add` and `remove` wait for that.
func (m *Map) SettledView(zones Zones, away []NodeID) *Map {
	view := m.View()
	now := Situation{Zones: zones, Away: away}
	plain := *m
	plain.Meta.Range = Range{} // those commands don't wait for copysets, which may wait for a lost node
	if m.Lanes == 0 || m.Moving() != nil || len(plain.Plan(now)) > 0 {
		return view
	}
	for moves := view.Plan(now); len(moves) > 0; moves = view.Plan(now) {
		for _, mv := range moves {
			g := view.Group(mv.Shard)
			g.Adding, g.Removing = mv.Adding, mv.Removing
			g.completeMove()
		}
	}
	for i := range view.Groups { // nodes without the lane's first shard add a hop
		g := &view.Groups[i]
		for _, id := range slices.Backward(m.Group(g.Shard).Replicas) {
			if g.Holds(id) {
				g.Replicas = firstIs(g.Replicas, id)
			}
		}
	}
	return view
}
