package sharding

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
)

// Shard is the number of a shard. Shard 0 is the meta group, which holds the catalogue and owns no
// slots.
type Shard uint32

// Meta is the shard that holds the catalogue.
const Meta Shard = 0

// NodeID is a node's name, as in its certificate: 1 to 63 characters of a-z, 0-9 and '-'.
type NodeID string

// maxNodeID is the maximum length of a node's name, which must be a DNS label.
const maxNodeID = 63

// valid reports whether a node may have this name.
func (id NodeID) valid() bool {
	for _, c := range []byte(id) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return id != "" && len(id) <= maxNodeID
}

// Node is a node of the cluster as recorded in the catalogue.
type Node struct {
	ID      NodeID
	Storage uint64 // id of its data directory; a node with a new directory gets another id
	Addr    string // "host:port" that it advertised last
	Leaving bool   `json:",omitempty"` // its replicas are moving away; then it is removed
	Heir    NodeID `json:",omitempty"` // preferred receiver of a leaving node's replicas; "" means any node
}

// Group is one shard: the slots it owns and the nodes that hold its replicas.
type Group struct {
	Shard      Shard
	Generation uint64 // from 1, grows with each change of replicas: tells a replica from an earlier one on its node
	Range      Range
	Replicas   []NodeID // distinct; the first one leads if leaders are spread (see Succession)
	Adding     NodeID   // joins Replicas when it has caught up; "" means none
	Removing   NodeID   // leaves Replicas when Adding, if set, has joined; "" means none

	Child      Shard  // the new shard into which this one is splitting; 0 means none
	ChildFirst uint16 // the first slot that the child takes over
	Parent     Shard  // the shard that this one was split from; 0 means none
	Born       uint64 // index of the entry in the parent's log with which this shard began
}

// Moving reports whether the group's replicas are changing.
func (g *Group) Moving() bool { return g.Adding != "" || g.Removing != "" }

// Nodes returns the nodes that have the shard or are receiving it: Replicas, then Adding. The
// caller must not modify the slice.
func (g *Group) Nodes() []NodeID {
	if g.Adding == "" {
		return g.Replicas
	}
	return append(slices.Clip(g.Replicas), g.Adding)
}

// Holds reports whether a node has a replica of the shard.
func (g *Group) Holds(id NodeID) bool { return slices.Contains(g.Replicas, id) }

// Map is the versioned table that assigns slots to shards and shards to nodes.
type Map struct {
	Cluster  uint64  // the cluster's random id
	Epoch    uint64  // grows with every change; 0 means that there is no map yet
	Replicas int     // desired copies of each data shard; a smaller cluster has fewer
	Nodes    []Node  // sorted by ID
	Meta     Group   // shard 0; it owns no slots, so its Range holds marks (UsesCopysets)
	Groups   []Group // sorted by Range, which cover all slots; numbered from 1, in this order unless some have been split
	Lanes    int     // number of shards that the cluster was founded with; 0 until one splits, or there are more than MaxNodes nodes

	places []int32 // index of each shard in Groups, by number-1; nil if they are in order
}

// errInvalidMap is wrapped by Validate's errors.
var errInvalidMap = errors.New("invalid map")

// GroupOf returns the shard that owns slot, which is less than Slots.
func (m *Map) GroupOf(slot uint16) *Group {
	return &m.Groups[m.placeOf(slot)]
}

// placeOf returns the index in Groups of the shard that owns slot.
func (m *Map) placeOf(slot uint16) int {
	// Shards usually have equal sizes. A search would mispredict several branches for each key of a batch.
	if guess := int(slot) * len(m.Groups) / Slots; guess < len(m.Groups) && m.Groups[guess].Range.Contains(slot) {
		return guess
	}
	return sort.Search(len(m.Groups), func(i int) bool { return m.Groups[i].Range.Last >= slot })
}

// ShardOfKey returns the shard that owns a key of a bucket.
func (m *Map) ShardOfKey(bucket uint64, key string) Shard {
	return m.GroupOf(SlotOf(HashString(bucket, key))).Shard
}

// Group returns the group of a shard, or nil if the shard does not exist.
func (m *Map) Group(s Shard) *Group {
	switch {
	case s == Meta:
		return &m.Meta
	case uint64(s) > uint64(len(m.Groups)):
		return nil
	case m.places != nil:
		return &m.Groups[m.places[s-1]]
	default:
		return &m.Groups[s-1]
	}
}

// Node returns a node's record; ok is false if the node is not a member of the cluster.
func (m *Map) Node(id NodeID) (n Node, ok bool) {
	i, ok := m.index(id)
	if !ok {
		return Node{}, false
	}
	return m.Nodes[i], true
}

// index returns the index of a node in Nodes, or the index at which it would be inserted.
func (m *Map) index(id NodeID) (i int, ok bool) {
	return slices.BinarySearchFunc(m.Nodes, id, func(n Node, id NodeID) int {
		return strings.Compare(string(n.ID), string(id))
	})
}

// Active returns the nodes that are not leaving, sorted.
func (m *Map) Active() []NodeID {
	var active []NodeID
	for i := range m.Nodes {
		if !m.Nodes[i].Leaving {
			active = append(active, m.Nodes[i].ID)
		}
	}
	return active
}

// HoldsAny reports whether a node has or is getting a replica of any shard.
func (m *Map) HoldsAny(id NodeID) bool {
	for s := range Shard(len(m.Groups) + 1) {
		if g := m.Group(s); g.Holds(id) || g.Adding == id {
			return true
		}
	}
	return false
}

// Moving returns the first group whose replicas are changing, or nil.
func (m *Map) Moving() *Group {
	for s := range Shard(len(m.Groups) + 1) {
		if g := m.Group(s); g.Moving() {
			return g
		}
	}
	return nil
}

// Moves returns the moves in progress, by shard.
func (m *Map) Moves() (moves []Move) {
	for s := range Shard(len(m.Groups) + 1) {
		if g := m.Group(s); g.Moving() {
			moves = append(moves, Move{Shard: s, Adding: g.Adding, Removing: g.Removing})
		}
	}
	return moves
}

// Validate returns an error if a map is invalid: every slot must belong to exactly one shard, and every
// shard must have distinct replicas on known nodes.
func (m *Map) Validate() error {
	if m.Epoch == 0 || len(m.Nodes) == 0 || len(m.Groups) == 0 {
		return fmt.Errorf("%w: epoch %d with %d nodes and %d shards, want at least one of each", errInvalidMap, m.Epoch, len(m.Nodes), len(m.Groups))
	}
	if m.Replicas < 1 || m.Replicas > MaxReplicas {
		return fmt.Errorf("%w: %d replicas of each shard, want 1 to %d", errInvalidMap, m.Replicas, MaxReplicas)
	}
	if err := m.checkNodes(); err != nil {
		return err
	}
	if m.Meta.Shard != Meta {
		return fmt.Errorf("%w: the meta group is shard %d, want %d", errInvalidMap, m.Meta.Shard, Meta)
	}
	if err := m.checkGroup(&m.Meta); err != nil {
		return err
	}
	next := 0
	for i := range m.Groups {
		g := &m.Groups[i]
		if m.Group(g.Shard) != g {
			return fmt.Errorf("%w: shard %d in place %d, want %d", errInvalidMap, g.Shard, i, i+1)
		}
		if int(g.Range.First) != next || g.Range.Last < g.Range.First {
			return fmt.Errorf("%w: shard %d owns slots %d to %d, want them to begin at %d", errInvalidMap, g.Shard, g.Range.First, g.Range.Last, next)
		}
		next = int(g.Range.Last) + 1
		if err := m.checkGroup(g); err != nil {
			return err
		}
	}
	if next != Slots {
		return fmt.Errorf("%w: slots end at %d, want %d", errInvalidMap, next, Slots)
	}
	return m.checkLanes()
}

func (m *Map) checkNodes() error {
	for i := 1; i < len(m.Nodes); i++ {
		if m.Nodes[i-1].ID >= m.Nodes[i].ID {
			return fmt.Errorf("%w: node %q after %q, want them sorted and distinct", errInvalidMap, m.Nodes[i].ID, m.Nodes[i-1].ID)
		}
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		if !n.ID.valid() {
			return fmt.Errorf("%w: a node is named %q, want 1 to %d characters of a-z, 0-9 and '-'", errInvalidMap, n.ID, maxNodeID)
		}
		if n.Heir == "" {
			continue
		}
		if _, ok := m.Node(n.Heir); !ok || n.Heir == n.ID || !n.Leaving {
			return fmt.Errorf("%w: node %q (leaving: %v) has the heir %q, want another node's name, and only if it is leaving", errInvalidMap, n.ID, n.Leaving, n.Heir)
		}
	}
	if len(m.Active()) == 0 {
		return fmt.Errorf("%w: all %d nodes are leaving, want at least one that is not", errInvalidMap, len(m.Nodes))
	}
	return nil
}

func (m *Map) checkGroup(g *Group) error {
	if g.Generation == 0 {
		return fmt.Errorf("%w: shard %d has generation 0, want at least 1", errInvalidMap, g.Shard)
	}
	if len(g.Replicas) == 0 {
		return fmt.Errorf("%w: shard %d has no replicas", errInvalidMap, g.Shard)
	}
	nodes := g.Nodes()
	for i, id := range nodes {
		if _, ok := m.Node(id); !ok {
			return fmt.Errorf("%w: shard %d has a replica on %q, which is not in the map", errInvalidMap, g.Shard, id)
		}
		if slices.Contains(nodes[:i], id) {
			return fmt.Errorf("%w: shard %d has two replicas on %q", errInvalidMap, g.Shard, id)
		}
	}
	if g.Removing == "" {
		return nil
	}
	if !g.Holds(g.Removing) {
		return fmt.Errorf("%w: shard %d is to lose its replica on %q, which has none", errInvalidMap, g.Shard, g.Removing)
	}
	if len(nodes) == 1 {
		return fmt.Errorf("%w: shard %d is to lose its only replica, on %q", errInvalidMap, g.Shard, g.Removing)
	}
	return nil
}
