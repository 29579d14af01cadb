package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// NodeChange adds, removes or replaces a node, or splits a shard: first Make it, then Await its completion.
type NodeChange struct {
	What   string // such as "remove n1"
	Remark string // on completion; may be empty

	do   func(ctx context.Context, c *client.Client) error
	done func(v *View) bool // reports completion, except for moves and splits
	// announce says what will happen, once the view shows the change. It may be nil.
	announce func(v *View) []string
}

// Adding returns the change that adds the node at an address to a cluster with the map m. The address
// may differ from the one that the node advertises, so any new node counts.
func Adding(m *sharding.Map, addr string) *NodeChange {
	ch := &NodeChange{
		What: "add the node at " + addr,
		do:   func(ctx context.Context, c *client.Client) error { return c.AddNode(ctx, addr) },
	}
	isNew := func(n sharding.Node) bool {
		old, ok := m.Node(n.ID)
		return !ok || old.Storage != n.Storage
	}
	ch.announce = func(v *View) []string {
		// If several nodes have joined, one that has the address is the best guess.
		joined := slices.DeleteFunc(slices.Clone(v.m.Nodes), func(n sharding.Node) bool { return !isNew(n) || v.node(n.ID) == nil })
		if len(joined) == 0 {
			return nil
		}
		n := joined[max(0, slices.IndexFunc(joined, func(n sharding.Node) bool { return n.Addr == addr }))]
		lines := []string{v.describeGrowth(m, n.ID)}
		if len(v.splitReasons()) > 0 {
			lines = append(lines, v.SplitObstacles()...)
		}
		return lines
	}
	ch.done = func(v *View) bool {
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

// startPoll is the pause between two attempts to make a change.
const startPoll = 500 * time.Millisecond

// Make makes the change. If this needs a node that does not answer yet, or must follow another change, it prints a
// message and waits.
func (ch *NodeChange) Make(ctx context.Context, within time.Duration, c *client.Client, t *terminal.Terminal) error {
	said := ""
	for start := time.Now(); ; {
		err := ch.do(ctx, c)
		why := ""
		switch {
		case time.Since(start) >= within:
			return err
		case client.NodeMissing(err):
			why = "for the node to start: " + kv.Detail(kv.ErrInvalid, err.Error())
		case errors.Is(err, errBusy):
			why = "because " + err.Error()
		default:
			return err
		}
		if why != said {
			said = why
			t.Err.Printf("%s: waiting up to %v %s\n", ch.What, within, why)
		}
		if !wait.For(ctx, startPoll) {
			return err
		}
	}
}

// splitPatience is how long Await waits for a split while the map does not change. The leader of the meta group looks
// at sizes and settings every 30 s. After that, the split waits for something that a view does not show.
const splitPatience = 45 * time.Second

// unreachablePatience is how long Await waits for a move that needs an unreachable node that may only be busy.
const unreachablePatience = 10 * time.Second

// Await polls until the change is complete, no replica is in transit, and the splits that are due and possible are
// done. It shows what is left, and retries failed requests. If within is 0, only ctx ends it.
func (ch *NodeChange) Await(ctx context.Context, within time.Duration, c cluster, t *terminal.Terminal) error {
	if within > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, within, fmt.Errorf("not complete after %v", within))
		defer cancel()
	}
	var shown atomic.Value
	shown.Store("waiting for the cluster to respond")
	start := time.Now()
	line := func() string {
		return fmt.Sprintf("%s: %s, %.0f s", ch.What, shown.Load(), time.Since(start).Seconds())
	}
	stop := t.Progress(line)
	defer func() { stop() }()
	say := func(lines ...string) {
		stop() // which clears its line
		t.Err.Printf("%s\n", strings.Join(lines, "\n"))
		stop = t.Progress(line)
	}
	var p progress
	for {
		v, err := Take(ctx, c)
		var left string
		if err != nil {
			left = err.Error()
		} else if left = ch.check(v, &p, say); left == "" {
			return nil
		}
		shown.Store(left)
		if !wait.For(ctx, pauseAfter(v)) {
			return fmt.Errorf("%w: %s", context.Cause(ctx), left)
		}
	}
}

// progress is what Await remembers between two views.
type progress struct {
	announced bool
	epoch     uint64
	changed   time.Time         // when the epoch was first seen
	moves     int               // how many are left, about
	down      []sharding.NodeID // nodes with replicas that have been unreachable in every view
}

// noteDown tells nodes that are down from those that are new, or have only missed a request.
func (p *progress) noteDown(v *View) {
	p.down = slices.DeleteFunc(v.Unreachable(), func(id sharding.NodeID) bool {
		if !p.changed.IsZero() {
			return !slices.Contains(p.down, id)
		}
		return !slices.ContainsFunc(v.m.Groups, func(g sharding.Group) bool { return slices.Contains(g.Replicas, id) })
	})
}

// check describes what Await is waiting for; "" if it should return.
func (ch *NodeChange) check(v *View, p *progress, say func(lines ...string)) string {
	if ch.announce != nil && !p.announced {
		if lines := ch.announce(v); len(lines) > 0 {
			say(lines...)
			p.announced = true
		}
	}
	p.noteDown(v)
	if v.m.Epoch != p.epoch {
		p.epoch, p.changed, p.moves = v.m.Epoch, time.Now(), v.forecast().moves
	}
	if left := ch.left(v, p.moves); left != "" {
		return left
	}
	if next, ok := v.m.NextMoveIn(v.zones, p.down); ok && time.Since(p.changed) < unreachablePatience {
		return next.String() + " needs a node that does not answer"
	}
	split := v.nextSplit(v.sizes())
	if split != "" && time.Since(p.changed) > splitPatience {
		say(fmt.Sprintf("%s, but nothing has changed for %v: not waiting for it", split, splitPatience))
		return ""
	}
	return split
}

// left describes what the change is waiting for, apart from splits; "" if it is complete. expected is the number of moves
// that are left.
func (ch *NodeChange) left(v *View, expected int) string {
	if moves := v.m.Moves(); len(moves) > 0 {
		text := "moving " + moves[0].String()
		if s := v.shard(moves[0].Shard); s != nil {
			text = strings.Join(append([]string{text}, s.transfers()...), ", ")
		}
		if len(moves) > 1 {
			text = fmt.Sprintf("moving %d shards", len(moves))
		}
		if more := expected - len(moves); more > 0 {
			text += fmt.Sprintf(", %d to go", more)
		}
		return text
	}
	if id := v.withoutKnownZone(); id != "" {
		return fmt.Sprintf("the cluster does not know the zone of %s yet", id)
	}
	if next := v.nextMove(); next != "" {
		return next
	}
	if ch.done(v) {
		return ""
	}
	if g := v.m.Splitting(); g != nil {
		return strings.TrimSuffix(fmt.Sprintf("shard %d is splitting; %s", g.Shard, v.shardObstacle(g)), "; ")
	}
	return "completing the change"
}

// nextMove describes a move that is about to begin; "" if there is none.
func (v *View) nextMove() string {
	if next, ok := v.m.NextMoveIn(v.zones, v.Unreachable()); ok {
		return next.String() + " is next"
	}
	return ""
}

// withoutKnownZone returns a node whose zone the cluster does not know yet, which delays moving shards
// between zones; "" if there is none.
func (v *View) withoutKnownZone() sharding.NodeID {
	for n, report := range v.reports() {
		known, ok := v.m.Node(n.Node)
		if ok && report.ClusterVersion >= kv.ZonesVersion && n.Storage == storageName(known.Storage) && n.Zone != v.zones[n.Node] {
			return n.Node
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
	for shard := range sharding.Shard(len(v.m.Groups) + 1) {
		s := v.shard(shard)
		if v.m.Group(shard).Holds(id) && (s == nil || !slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Node == id && r.Lag != nil && !r.Nonvoter })) {
			return false
		}
	}
	return true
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
