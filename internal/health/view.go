package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/sharding"
)

// Condition sums up a node's health. The values appear in JSON and in metrics.
type Condition string

// The conditions, from best to worst.
const (
	Healthy Condition = "healthy"
	Slow    Condition = "slow"    // much slower than its peers
	Drained Condition = "drained" // relieved of its work by an operator
	Down    Condition = "down"    // unreachable, in a crash loop, or running without its data directory
	Lost    Condition = "lost"    // down for so long that its replicas are rebuilt elsewhere
)

// Cause is the resource that makes a node slow. The values are stored in the catalogue.
type Cause string

// The causes of slowness.
const (
	Processor Cause = "processor"
	Disk      Cause = "disk"
	Network   Cause = "network"
)

// Slowness says why a node is slow. The zero value means that it is not.
type Slowness struct {
	Cause    Cause         `json:"cause"`
	Measured time.Duration `json:"measured_ns"` // the node's delay when it was found slow
	Typical  time.Duration `json:"typical_ns"`  // the same kind of delay on the node's peers
	Since    time.Time     `json:"since"`

	// The shares of lost packets take the place of the delays if the node's link is lossy.
	Loss        uint16 `json:"loss_per_mille,omitempty"`
	TypicalLoss uint16 `json:"typical_loss_per_mille,omitempty"`
}

func (s Slowness) String() string {
	if s.Loss > 0 {
		return fmt.Sprintf("%s: %.1f %% packet loss, its peers %.1f %%", s.Cause, float64(s.Loss)/10, float64(s.TypicalLoss)/10)
	}
	const precision = 100 * time.Microsecond
	return fmt.Sprintf("%s: %v, its peers %v", s.Cause, s.Measured.Round(precision), s.Typical.Round(precision))
}

// Outage describes a node that is down. The zero value means that it is up.
type Outage struct {
	Since time.Time     `json:"since"`
	For   time.Duration `json:"observed_ns"`    // the downtime that leaders of the meta group have observed
	Lost  bool          `json:"lost,omitempty"` // whether the observed downtime has reached heal_after
}

// Node is what the cluster knows about a node's health. The zero value is a healthy node. Points in
// time come from the clocks of different nodes, so they are for display only.
type Node struct {
	Slow     Slowness  `json:"slow,omitzero"`
	Relapses int       `json:"relapses,omitempty"` // the node's recent periods of slowness, which prolong the next
	Drained  time.Time `json:"drained,omitzero"`   // the time at which an operator drained the node
	Down     Outage    `json:"down,omitzero"`
}

// IsSlow reports whether the node is slow, whatever else it is.
func (n Node) IsSlow() bool { return n.Slow.Cause != "" }

// IsDrained reports whether the node is drained, whatever else it is.
func (n Node) IsDrained() bool { return !n.Drained.IsZero() }

// IsDown reports whether the node is down or lost.
func (n Node) IsDown() bool { return !n.Down.Since.IsZero() }

// Condition returns the worst condition that applies.
func (n Node) Condition() Condition {
	switch {
	case n.Down.Lost:
		return Lost
	case n.IsDown():
		return Down
	case n.IsDrained():
		return Drained
	case n.IsSlow():
		return Slow
	}
	return Healthy
}

// View is the health of all nodes. It is never edited. In the zero value, all nodes are healthy.
type View struct {
	Version uint64                   `json:"version"`         // the index of the last change in the meta group's log
	Nodes   map[sharding.NodeID]Node `json:"nodes,omitempty"` // the nodes that differ from the zero Node
}

// Condition returns the condition of a node.
func (v View) Condition(id sharding.NodeID) Condition { return v.Nodes[id].Condition() }

// Excluded reports whether a node is slow or drained. Such a node votes, but leads and serves only
// what no other node can.
func (v View) Excluded(id sharding.NodeID) bool {
	n := v.Nodes[id]
	return n.IsSlow() || n.IsDrained()
}

// In returns the nodes that are in one of the given conditions, sorted.
func (v View) In(conditions ...Condition) []sharding.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Nodes)), func(id sharding.NodeID) bool {
		return !slices.Contains(conditions, v.Condition(id))
	})
}

// Situation returns what the view means for the placement of replicas.
func (v View) Situation(zones sharding.Zones) sharding.Situation {
	return sharding.Situation{Zones: zones, Lost: v.In(Lost), Down: v.In(Down), Slow: v.In(Slow), Drained: v.In(Drained)}
}

// With returns a view of the same version in which one node is replaced.
func (v View) With(id sharding.NodeID, n Node) View {
	if v.Nodes[id] == n {
		return v
	}
	nodes := make(map[sharding.NodeID]Node, len(v.Nodes)+1)
	maps.Copy(nodes, v.Nodes)
	nodes[id] = n
	if n == (Node{}) {
		delete(nodes, id)
	}
	return View{Version: v.Version, Nodes: nodes}
}

// Within returns the view without the nodes that a map lacks.
func (v View) Within(m *sharding.Map) View {
	for id := range v.Nodes {
		if _, member := m.Node(id); !member {
			v = v.With(id, Node{})
		}
	}
	return v
}

// Newer returns the newer of two views.
func Newer(a, b View) View {
	if b.Version > a.Version {
		return b
	}
	return a
}
