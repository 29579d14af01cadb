package route

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// AskFunc asks a node that may lead a shard. It returns the status of the answer, the leader, and
// the error of StatusRefused. If there is no answer, it returns StatusServed and the reason.
type AskFunc = func(ctx context.Context, node sharding.NodeID) (wire.Status, sharding.NodeID, error)

// AskLeader calls ask for the leader of a shard, and for its next leader if that changes, until the
// request is served or refused, or ctx ends. It calls ask again after temporary errors.
func (r *Router) AskLeader(ctx context.Context, shard sharding.Shard, ask AskFunc) error {
	var backoff Backoff
	var last error
	for {
		t, err := r.tableOf(ctx, shard)
		redirected := false
		var replaced <-chan struct{}
		if err == nil {
			replaced = t.Replaced
			redirected, err = t.ask(ctx, shard, t.Leader(shard), ask)
		}
		if err == nil || !Passes(err) {
			return err
		}
		if last == nil || ctx.Err() == nil { // an attempt that was cut off by the deadline has no reason of its own
			last = err
		}
		if !redirected {
			r.RefreshSoon() // the leader may be a node that only a newer map has
		}
		if !backoff.WaitOr(ctx, redirected, replaced) {
			return fmt.Errorf("%w: %s: %w; last: %w", kv.ErrUnavailable, groupName(shard), cause.Of(ctx), last)
		}
	}
}

// AskLeaderOnce is AskLeader without pauses: it asks each of the shard's nodes at most once, first
// the given one if it is among them, and returns the last error. Unless they are named as the
// leader, nodes that are down come last: they may hang, or answer from an empty data directory.
func (r *Router) AskLeaderOnce(ctx context.Context, shard sharding.Shard, first sharding.NodeID, ask AskFunc) error {
	t, err := r.tableOf(ctx, shard)
	if err != nil {
		return err
	}
	left := r.askingOrder(t, shard, first)
	for next := max(slices.Index(left, first), 0); ; {
		node := left[next]
		status, leader, err := ask(ctx, node)
		if status == wire.StatusNotLeader {
			err = fmt.Errorf("%w: %w", kv.ErrUnavailable, NotLeading(shard, node, leader))
			if leader != "" && !t.Holds(shard, leader) {
				r.RefreshSoon() // only a newer map has that node
			}
		}
		left = slices.Delete(left, next, next+1)
		if err == nil || len(left) == 0 || ctx.Err() != nil {
			return err
		}
		next = max(slices.Index(left, leader), 0)
	}
}

// askingOrder returns a shard's nodes from first on, or else from the presumed leader on. Those that
// are down move to the end.
func (r *Router) askingOrder(t *Table, shard sharding.Shard, first sharding.NodeID) []sharding.NodeID {
	if !t.Holds(shard, first) {
		first = t.Leader(shard)
	}
	nodes, view := t.nodes(shard), r.Health()
	at := slices.Index(nodes, first)
	return moveToEnd(slices.Concat(nodes[at:], nodes[:at]), func(id sharding.NodeID) bool { return view.Nodes[id].IsDown() })
}

// tableOf returns the routes, or an error if they lack the shard.
func (r *Router) tableOf(ctx context.Context, shard sharding.Shard) (*Table, error) {
	t, err := r.Table(ctx)
	if err == nil && !t.Has(shard) {
		return nil, fmt.Errorf("%w: there is no shard %d", kv.ErrInvalid, shard)
	}
	return t, err
}

// ask asks one node, and remembers the leader that it reports. redirected means that another node
// may answer at once.
func (t *Table) ask(ctx context.Context, shard sharding.Shard, node sharding.NodeID, ask AskFunc) (redirected bool, err error) {
	status, leader, err := ask(ctx, node)
	switch {
	case status == wire.StatusNotLeader:
		redirected = t.Redirect(shard, node, leader)
		return redirected, fmt.Errorf("%w: %w", kv.ErrUnavailable, NotLeading(shard, node, leader))
	case err == nil:
		t.SetLeader(shard, node)
	case status == wire.StatusServed:
		t.Suspect(shard, node)
		redirected = errors.Is(err, transport.ErrNotSent) // another node may lead
	default:
		t.Refused(shard, node, kv.CodeOf(err))
	}
	return redirected, err
}

func groupName(s sharding.Shard) string {
	if s == sharding.Meta {
		return "the meta group"
	}
	return fmt.Sprintf("shard %d", s)
}

// NotLeading describes what a node that cannot serve as the leader reports about the leader.
func NotLeading(s sharding.Shard, asked, leader sharding.NodeID) error {
	group := groupName(s)
	if leader == "" {
		return fmt.Errorf("%s has no leader known to node %s: an election is under way, or a majority of its replicas is unavailable", group, asked)
	}
	if leader == asked {
		return fmt.Errorf("node %s leads %s but is not ready: it was just elected, or a majority does not answer it", asked, group)
	}
	return fmt.Errorf("node %s does not lead %s; it reports node %s as the leader", asked, group, leader)
}
