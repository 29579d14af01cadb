package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// MinStaying is how many nodes must remain when a node leaves by itself. With fewer, losing one
// more would stop the cluster.
const MinStaying = 3

// ErrTooFew means that too few nodes would remain.
var ErrTooFew = fmt.Errorf("fewer than %d nodes would remain", MinStaying)

const (
	// leaveTick is how often a leaving node checks its progress.
	leaveTick = 500 * time.Millisecond
	// mapWithin is how long a leaving node without a map waits for one.
	mapWithin = 10 * time.Second
)

// Leave moves the node's replicas to other nodes and removes it from its cluster. The node
// continues to serve requests, and must be closed afterwards; its data directory may be used again
// later. stays reports whether the node with the given name remains, since several may leave at
// once. If fewer than MinStaying would remain, Leave returns ErrTooFew without changing anything,
// and the node may continue. After any other error the cluster continues the removal, even without
// this node.
func (n *Member) Leave(ctx context.Context, stays func(name string) bool) (err error) {
	asked := n.setLeaving(true)
	defer func() {
		if errors.Is(err, ErrTooFew) {
			n.setLeaving(false)
		}
	}()
	if n.cfg.Dir.Founded() == nil && !asked {
		return nil // it was never a member
	}
	m, err := n.awaitMap(ctx)
	if err != nil {
		return err
	}
	// Use the local map: when all nodes stop, the last ones find no majority that could confirm
	// one.
	if staying(m, n.self().Name, stays) < MinStaying {
		return ErrTooFew
	}
	last := errors.New("no majority confirmed the map")
	for {
		left, err := n.leave(ctx, stays)
		switch {
		case left || errors.Is(err, ErrTooFew):
			return err
		case err != nil && ctx.Err() == nil:
			last = err
		}
		if !wait.For(ctx, leaveTick) {
			return fmt.Errorf("leave the cluster: %w; last: %w", context.Cause(ctx), last)
		}
	}
}

// setLeaving forbids requests to join, after any request in progress, or allows them again. asked
// means that the cluster may have added the node.
func (n *Member) setLeaving(leaving bool) (asked bool) {
	n.asking.Lock()
	defer n.asking.Unlock()
	n.leaving = leaving
	return n.asked
}

// awaitMap waits for a map: the node may have just started or been added.
func (n *Member) awaitMap(ctx context.Context) (*sharding.Map, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, mapWithin, errors.New("no map was received"))
	defer cancel()
	for {
		if m := n.cfg.Peers.Map(); m != nil {
			return m, nil
		}
		if !wait.For(ctx, leaveTick) {
			return nil, fmt.Errorf("leave the cluster: %w", context.Cause(ctx))
		}
	}
}

// leave checks the progress once, and tells the cluster that the node is leaving if it does not
// know yet. left means that the node has left.
func (n *Member) leave(ctx context.Context, stays func(name string) bool) (left bool, err error) {
	call, cancel := context.WithTimeout(ctx, peer.RefreshEvery)
	defer cancel()
	m, err := n.cfg.Peers.ConfirmedMap(call)
	if err != nil {
		return false, err
	}
	switch me, ok := m.Node(n.self().Name); {
	case ok && me.Storage != n.self().Storage:
		return true, nil // another data directory has replaced this one
	case !ok:
		return n.cfg.Held.Len() == 0, nil
	case me.Leaving:
		return false, errors.New("its replicas are being moved")
	}
	n.cfg.Logger.Info("leaving the cluster")
	return false, n.takeOff(ctx, m, n.self().Name, stays)
}

// takeOff removes a node from the cluster if enough others remain.
func (n *Member) takeOff(ctx context.Context, m *sharding.Map, id sharding.NodeID, stays func(name string) bool) error {
	if staying(m, id, stays) < MinStaying {
		return ErrTooFew
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Peers.Patience(nodeChangeTimeout))
	defer cancel()
	return n.cfg.Coordinator.RemoveNode(ctx, id)
}

// Missing returns the names of members that are down and are not leaving.
func (n *Member) Missing() (names []string) {
	m := n.cfg.Peers.Map()
	if m == nil {
		return nil
	}
	for _, id := range m.Active() {
		if !n.alive(id) {
			names = append(names, string(id))
		}
	}
	return names
}

func (n *Member) alive(id sharding.NodeID) bool { return id == n.self().Name || n.cfg.Gossip.Alive(id) }

// Remove removes a node that stopped without leaving the cluster. Its replicas are rebuilt from
// other copies. Remove fails if a shard has no majority without the missing node: that node has to
// return first, or an operator has to decide. stays and ErrTooFew are as for Leave.
func (n *Member) Remove(ctx context.Context, name string, stays func(name string) bool) error {
	m, err := n.cfg.Peers.ConfirmedMap(ctx)
	if err != nil {
		return err
	}
	id := sharding.NodeID(name)
	for s := range sharding.Shard(len(m.Groups) + 1) {
		if g := m.Group(s); g.Holds(id) && !n.majorityOf(g) {
			return fmt.Errorf("%w: shard %d has no majority without the missing nodes: they have to return and hand it over", kv.ErrUnavailable, s)
		}
	}
	return n.takeOff(ctx, m, id, stays)
}

// majorityOf reports whether a majority of a group's nodes is alive.
func (n *Member) majorityOf(g *sharding.Group) bool {
	return 2*count(g.Replicas, n.alive) > len(g.Replicas)
}

// staying counts the nodes that remain, without the given one and all that are leaving.
func staying(m *sharding.Map, without sharding.NodeID, stays func(name string) bool) int {
	return count(m.Active(), func(id sharding.NodeID) bool { return id != without && stays(string(id)) })
}
