package sharding

import (
	"fmt"
	"slices"
)

// Move is one change of a shard's replicas: a node joins, leaves, or replaces another one.
type Move struct {
	Shard    Shard
	Adding   NodeID // "" if no node joins
	Removing NodeID // "" if no node leaves
}

func (mv Move) String() string {
	switch {
	case mv.Removing == "":
		return fmt.Sprintf("shard %d to %s", mv.Shard, mv.Adding)
	case mv.Adding == "":
		return fmt.Sprintf("shard %d off %s", mv.Shard, mv.Removing)
	}
	return fmt.Sprintf("shard %d from %s to %s", mv.Shard, mv.Removing, mv.Adding)
}

// These functions return a new map with the next epoch and leave their receiver unchanged.

// nextEpoch returns a copy of the map with the next epoch. Its nodes and groups may be edited; the
// replicas of a group are shared and may only be replaced.
func (m *Map) nextEpoch() *Map {
	next := *m
	next.Epoch++
	next.Nodes = slices.Clone(m.Nodes)
	next.Groups = slices.Clone(m.Groups)
	return &next
}

// validated returns the map if it is valid. The checks before a change do not detect that an epoch or
// generation overflows, and the first map may have any epoch.
func (m *Map) validated() (*Map, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m, nil
}

// known returns the index of a node, or an error if it is not a member of the cluster.
func (m *Map) known(id NodeID) (int, error) {
	i, ok := m.index(id)
	if !ok {
		return 0, fmt.Errorf("node %q is not a member of the cluster", id)
	}
	return i, nil
}

// WithAddr returns a copy of the map with the next epoch, in which a node has another address.
func (m *Map) WithAddr(id NodeID, addr string) *Map {
	next := m.nextEpoch()
	if i, ok := next.index(id); ok {
		next.Nodes[i].Addr = addr
	}
	return next
}

// WithNode adds a node without replicas.
func (m *Map) WithNode(n Node) (*Map, error) {
	i, ok := m.index(n.ID)
	if ok {
		return nil, fmt.Errorf("node %q is already a member of the cluster", n.ID)
	}
	if len(m.Nodes) == NodeLimit {
		return nil, fmt.Errorf("node %q would make %d nodes, at most %d are allowed", n.ID, len(m.Nodes)+1, NodeLimit)
	}
	next := m.nextEpoch()
	next.Nodes = slices.Insert(next.Nodes, i, n)
	next.restartGathering()
	if len(next.Nodes) > MaxNodes {
		next.useLanes()
	}
	return next.validated()
}

// WithLeaving marks a node as leaving. Its replicas move away, preferably to heir unless that is
// "", and it leads a shard only if no other node can. If a move is adding a replica to the node,
// the move continues, and a later one takes the replica away again.
func (m *Map) WithLeaving(id, heir NodeID) (*Map, error) {
	i, err := m.known(id)
	if err != nil {
		return nil, err
	}
	if heir != "" {
		if h, ok := m.Node(heir); !ok || h.Leaving || heir == id {
			return nil, fmt.Errorf("node %q cannot be the heir of %q, want another node that is not leaving", heir, id)
		}
	}
	if active := m.Active(); len(active) == 1 && active[0] == id {
		return nil, fmt.Errorf("node %q is the last one that is not leaving", id)
	}
	next := m.nextEpoch()
	next.Nodes[i].Leaving, next.Nodes[i].Heir = true, heir
	next.restartGathering()
	next.evenLeaders()
	return next.validated()
}

// WithReplicas changes the desired number of replicas of each data shard. Moves in progress continue, and later
// ones add or remove one replica at a time. The size of the meta group depends only on the number of nodes.
// If copysets make a difference only with the new number, the cluster begins to use them.
func (m *Map) WithReplicas(replicas int) (*Map, error) {
	next := m.nextEpoch()
	next.Replicas = replicas
	next.restartGathering()
	if next.NeedsCopysets() && !m.NeedsCopysets() {
		next.Meta.Range = Range{First: copysetsMark}
	}
	return next.validated()
}

// WithStorage gives a node another data directory. Its replicas are gone and must be copied again,
// as new members, so all its groups get another generation. This is allowed at any time, even
// during a move, because disks can fail at any time; whoever drives the move then finds its map
// stale and starts again.
func (m *Map) WithStorage(id NodeID, storage uint64, addr string) (*Map, error) {
	i, err := m.known(id)
	if err != nil {
		return nil, err
	}
	if m.Nodes[i].Storage == storage {
		return nil, fmt.Errorf("node %q already has storage %016x", id, storage)
	}
	next := m.nextEpoch()
	next.Nodes[i].Storage, next.Nodes[i].Addr = storage, addr
	for s := range Shard(len(next.Groups) + 1) {
		if g := next.Group(s); slices.Contains(g.Nodes(), id) {
			g.Generation++
		}
	}
	return next.validated()
}

// WithMove starts a move. Other shards may be moving.
func (m *Map) WithMove(mv Move) (*Map, error) {
	g := m.Group(mv.Shard)
	switch {
	case g == nil:
		return nil, fmt.Errorf("shard %d, want 0 to %d", mv.Shard, len(m.Groups))
	case g.Moving():
		return nil, fmt.Errorf("shard %d is already moving", g.Shard)
	case g.Child != Meta:
		return nil, fmt.Errorf("shard %d is splitting and cannot move", mv.Shard)
	case mv.Adding == "" && mv.Removing == "":
		return nil, fmt.Errorf("a move of shard %d that neither adds nor removes a replica", mv.Shard)
	}
	if mv.Adding != "" {
		i, err := m.known(mv.Adding)
		if err != nil {
			return nil, err
		}
		if m.Nodes[i].Leaving {
			return nil, fmt.Errorf("node %q is leaving and cannot get a replica of shard %d", mv.Adding, mv.Shard)
		}
	}
	next := m.nextEpoch()
	g = next.Group(mv.Shard)
	g.Adding, g.Removing = mv.Adding, mv.Removing
	g.Generation++
	next.countMove()
	return next.validated()
}

// WithMoved completes a shard's move: Adding takes the place of Removing, or becomes the last
// replica, and leaders are balanced again.
func (m *Map) WithMoved(s Shard) (*Map, error) {
	next, g, err := m.endMove(s)
	if err != nil {
		return nil, err
	}
	g.completeMove()
	next.evenLeaders()
	return next.validated()
}

func (g *Group) completeMove() {
	replicas := slices.Clone(g.Nodes())
	if g.Adding != "" && g.Removing != "" {
		replicas = replicas[:len(g.Replicas)]
		replicas[slices.Index(replicas, g.Removing)] = g.Adding
	} else if g.Removing != "" {
		replicas = slices.DeleteFunc(replicas, func(id NodeID) bool { return id == g.Removing })
	}
	g.Replicas = replicas
	g.Adding = ""
	g.Removing = ""
}

// WithAbort cancels a shard's move: its replicas stay as they were.
func (m *Map) WithAbort(s Shard) (*Map, error) {
	next, g, err := m.endMove(s)
	if err != nil {
		return nil, err
	}
	g.Adding, g.Removing = "", ""
	g.Generation++
	return next.validated()
}

// endMove returns the next map and, in it, the group of a shard that is moving.
func (m *Map) endMove(s Shard) (*Map, *Group, error) {
	g := m.Group(s)
	if g == nil || !g.Moving() {
		return nil, nil, fmt.Errorf("shard %d is not moving", s)
	}
	next := m.nextEpoch()
	return next, next.Group(s), nil
}

// WithoutNode removes a leaving node that has no replicas from the map.
func (m *Map) WithoutNode(id NodeID) (*Map, error) {
	i, err := m.known(id)
	if err != nil {
		return nil, err
	}
	if !m.Nodes[i].Leaving {
		return nil, fmt.Errorf("node %q is not leaving", id)
	}
	for s := range Shard(len(m.Groups) + 1) {
		if slices.Contains(m.Group(s).Nodes(), id) {
			return nil, fmt.Errorf("node %q still has a replica of shard %d", id, s)
		}
	}
	next := m.nextEpoch()
	next.Nodes = slices.Delete(next.Nodes, i, i+1)
	for i := range next.Nodes {
		if next.Nodes[i].Heir == id {
			next.Nodes[i].Heir = ""
		}
	}
	return next.validated()
}
