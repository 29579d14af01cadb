package status

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// NodeChange adds, removes or replaces a node, or splits a shard: first Make it, then Await its completion.
type NodeChange struct {
	What   string // such as "remove n1"
	Remark string // on completion; may be empty

	do   func(ctx context.Context, c *client.Client) error
	done func(v *View) bool // reports completion, except for replicas in transit
}

// Adding returns the change that adds the node at an address to a cluster with the map m. The address
// may differ from the one that the node advertises, so any new node counts.
func Adding(m *sharding.Map, addr string) *NodeChange {
	ch := &NodeChange{
		What: "add the node at " + addr,
		do:   func(ctx context.Context, c *client.Client) error { return c.AddNode(ctx, addr) },
	}
	ch.done = func(v *View) bool {
		isNew := func(n sharding.Node) bool {
			return !slices.ContainsFunc(m.Nodes, func(other sharding.Node) bool { return other.ID == n.ID && other.Storage == n.Storage })
		}
		if slices.ContainsFunc(v.m.Nodes, isNew) {
			return true
		}
		if !v.confirmsMap() {
			return false
		}
		ch.Remark = fmt.Sprintf("the node at %s is already a member", addr)
		return true
	}
	return ch
}

// Removing returns the change that removes a node from the cluster.
func Removing(id sharding.NodeID) *NodeChange {
	return &NodeChange{
		What: "remove " + string(id),
		do:   func(ctx context.Context, c *client.Client) error { return c.RemoveNode(ctx, string(id)) },
		done: func(v *View) bool {
			_, ok := v.m.Node(id)
			return !ok
		},
	}
}

// Replacing returns the change that replaces a node by the one at an address, in a cluster with the map
// m. On completion, the node has another data directory or, if the new node has another name, is gone.
func Replacing(m *sharding.Map, id sharding.NodeID, addr string) *NodeChange {
	old, _ := m.Node(id)
	return &NodeChange{
		What: "replace " + string(id),
		do:   func(ctx context.Context, c *client.Client) error { return c.ReplaceNode(ctx, string(id), addr) },
		done: func(v *View) bool {
			n, ok := v.m.Node(id)
			return !ok || n.Storage != old.Storage && v.follows(id)
		},
	}
}

// Splitting returns the change that splits a shard of a cluster with the map m.
func Splitting(m *sharding.Map, s sharding.Shard) *NodeChange {
	ch := &NodeChange{What: fmt.Sprintf("split shard %d", s)}
	var child sharding.Shard
	ch.do = func(ctx context.Context, c *client.Client) (err error) {
		child, err = c.SplitShard(ctx, s)
		return err
	}
	ch.done = func(v *View) bool {
		g := v.m.Group(child)
		if g != nil {
			ch.Remark = fmt.Sprintf("shard %d has slots %d to %d", g.Shard, g.Range.First, g.Range.Last)
		}
		return g != nil
	}
	return ch
}

// startPoll is the pause between two attempts to reach a node that is starting.
const startPoll = 500 * time.Millisecond

// Make makes the change. If this needs a node that does not answer yet, it prints a message and waits for the node.
func (ch *NodeChange) Make(ctx context.Context, within time.Duration, c *client.Client, t *terminal.Terminal) error {
	said := ""
	for start := time.Now(); ; {
		err := ch.do(ctx, c)
		if !client.NodeMissing(err) || time.Since(start) >= within {
			return err
		}
		if why := kv.Detail(kv.ErrInvalid, err.Error()); why != said {
			said = why
			t.Err.Printf("%s: waiting up to %v for the node to start: %s\n", ch.What, within, why)
		}
		if !wait.For(ctx, startPoll) {
			return err
		}
	}
}

// Await polls until the change is complete and no replica is in transit, and shows what is left. It retries
// failed requests. If within is 0, only ctx ends it.
func (ch *NodeChange) Await(ctx context.Context, within time.Duration, c cluster, t *terminal.Terminal) error {
	if within > 0 {
		var done context.CancelFunc
		ctx, done = context.WithTimeoutCause(ctx, within, fmt.Errorf("not complete after %v", within))
		defer done()
	}
	var shown atomic.Value
	shown.Store("waiting for the cluster to respond")
	start := time.Now()
	defer t.Progress(func() string {
		return fmt.Sprintf("%s: %s, %.0f s", ch.What, shown.Load(), time.Since(start).Seconds())
	})()
	for {
		v, err := Take(ctx, c)
		left := ""
		if err != nil {
			left = err.Error()
		} else if left = ch.left(v); left == "" {
			return nil
		}
		shown.Store(left)
		if !wait.For(ctx, pauseAfter(v)) {
			return fmt.Errorf("%w: %s", context.Cause(ctx), left)
		}
	}
}

// left describes what the change is waiting for; "" if it is complete.
func (ch *NodeChange) left(v *View) string {
	if g := v.m.Moving(); g != nil {
		return sharding.Move{Shard: g.Shard, Adding: g.Adding, Removing: g.Removing}.String() + " is in progress"
	}
	if id := v.withoutKnownZone(); id != "" {
		return fmt.Sprintf("the cluster does not know the zone of %s yet", id)
	}
	if next, ok := v.m.NextMoveIn(v.zones, v.Unreachable()); ok {
		return next.String() + " is next"
	}
	if !ch.done(v) {
		return "completing the change"
	}
	return ""
}

// withoutKnownZone returns a node whose zone the cluster does not know yet, which delays moving shards
// between zones; "" if there is none.
func (v *View) withoutKnownZone() sharding.NodeID {
	for _, a := range v.answers {
		known, ok := v.m.Node(a.Node)
		if ok && a.Status != nil && a.Status.ClusterVersion >= kv.ZonesVersion &&
			a.Status.Storage == storageName(known.Storage) && a.Status.Zone != v.zones[a.Node] {
			return a.Node
		}
	}
	return ""
}

// confirmsMap reports whether the map includes everything decided before the view was taken:
// it is as new as that of the meta group's leader, and a majority of the group answered,
// which rules out a leader of a later term.
func (v *View) confirmsMap() bool {
	if len(v.Shards) == 0 || v.Shards[0].Shard != sharding.Meta || v.Shards[0].Leader == "" {
		return false
	}
	voters, answered := 0, 0
	for _, r := range v.Shards[0].Replicas {
		if r.Nonvoter {
			continue
		}
		voters++
		if r.Role != Unreachable && r.Role != absent {
			answered++
		}
	}
	n := v.node(v.Shards[0].Leader)
	return n != nil && 2*answered > voters && n.Epoch <= v.m.Epoch
}

// follows reports whether all replicas of a node keep up with their leaders.
func (v *View) follows(id sharding.NodeID) bool {
	following := 0
	for _, s := range v.Shards {
		for _, r := range s.Replicas {
			if r.Node == id && r.Lag != nil && !r.Nonvoter {
				following++
			}
		}
	}
	return following == replicaCount(v.m, id)
}

// FewerReplicas describes the loss of redundancy when a node is removed; "" if there is none.
func FewerReplicas(m *sharding.Map, id sharding.NodeID) string {
	staying := 0
	for _, n := range m.Nodes {
		if !n.Leaving && n.ID != id {
			staying++
		}
	}
	if n, ok := m.Node(id); !ok || n.Leaving || staying == 0 || staying >= m.Replicas {
		return "" // the cluster refuses the removal, or has enough nodes
	}
	return fmt.Sprintf("Without %s only %s would remain: each shard would have %s instead of %d.",
		id, terminal.Count(staying, "node", "nodes"), terminal.Count(staying, "replica", "replicas"), m.Replicas)
}
