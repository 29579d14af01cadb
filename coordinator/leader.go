package coordinator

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

// askMeta sends a request to the leader of the meta group until it is answered. lost is the error
// class if the request may have run but got no answer. With once, the request must not be sent
// twice, so a node may take until ctx ends.
func askMeta[A interface{ GetVerdict() wire.Verdict }](
	ctx context.Context, c *Coordinator, method byte, request []byte, lost error, once bool, decode func([]byte) (A, error),
) (a A, err error) {
	err = c.AskLeader(ctx, sharding.Meta, func(ctx context.Context, node sharding.NodeID) (wire.Status, sharding.NodeID, error) {
		if !once {
			var done context.CancelFunc
			ctx, done = context.WithTimeout(ctx, c.cfg.AttemptTimeout)
			defer done()
		}
		b, err := c.send(ctx, node, method, request)
		if err == nil {
			a, err = decode(b)
		}
		if method == wire.MethodBuckets && cannotRead(err) { // an older node lacks the operation, and did nothing
			return wire.StatusServed, "", fmt.Errorf("%w: node %s: %w", kv.ErrInvalid, node, err)
		}
		if err != nil {
			return wire.StatusServed, "", noAnswer(fmt.Errorf("node %s: %w", node, err), lost)
		}
		v := a.GetVerdict()
		return v.Status, v.Leader, refusal(v, lost)
	})
	if err != nil {
		return *new(A), err
	}
	return a, nil
}

// AskFunc asks a node that may lead a shard. It returns the status of the answer, the leader, and
// the error of StatusRefused. If there is no answer, it returns StatusServed and the reason.
type AskFunc = func(ctx context.Context, node sharding.NodeID) (wire.Status, sharding.NodeID, error)

// AskLeader calls ask for the leader of a shard, and for its next leader if that changes, until the
// request is served or refused, or ctx ends. It calls ask again after temporary errors.
func (c *Coordinator) AskLeader(ctx context.Context, shard sharding.Shard, ask AskFunc) error {
	backoff := backoff{pause: firstBackoff}
	var last error
	for {
		t, err := c.tableOf(ctx, shard)
		redirected := false
		var replaced <-chan struct{}
		if err == nil {
			replaced = t.replaced
			redirected, err = t.ask(ctx, shard, t.leader(shard), ask)
		}
		if err == nil || !Passes(err) {
			return err
		}
		if last == nil || ctx.Err() == nil { // an attempt that was cut off by the deadline has no reason of its own
			last = err
		}
		if !redirected {
			c.RefreshSoon() // the leader may be a node that only a newer map has
		}
		if !backoff.waitOr(ctx, redirected, replaced) {
			return fmt.Errorf("%w: %s: %w; last: %w", kv.ErrUnavailable, groupName(shard), cause.Of(ctx), last)
		}
	}
}

// AskLeaderOnce is AskLeader without pauses: it asks each of the shard's nodes at most once, first
// the given one if it is among them, and returns the last error.
func (c *Coordinator) AskLeaderOnce(ctx context.Context, shard sharding.Shard, first sharding.NodeID, ask AskFunc) error {
	t, err := c.tableOf(ctx, shard)
	if err != nil {
		return err
	}
	if !t.holds(shard, first) {
		first = t.leader(shard)
	}
	left := slices.Clone(t.nodes(shard))
	for next := slices.Index(left, first); ; {
		node := left[next]
		status, leader, err := ask(ctx, node)
		if status == wire.StatusNotLeader {
			err = fmt.Errorf("%w: %w", kv.ErrUnavailable, notLeading(shard, node, leader))
			if leader != "" && !t.holds(shard, leader) {
				c.RefreshSoon() // only a newer map has that node
			}
		}
		if left = slices.Delete(left, next, next+1); err == nil || len(left) == 0 || ctx.Err() != nil {
			return err
		}
		if hinted := slices.Index(left, leader); hinted >= 0 {
			next = hinted
		} else {
			next %= len(left)
		}
	}
}

// tableOf returns the routes, or an error if they lack the shard.
func (c *Coordinator) tableOf(ctx context.Context, shard sharding.Shard) (*table, error) {
	t, err := c.table(ctx)
	if err == nil && int(shard) >= len(t.leaders) {
		return nil, fmt.Errorf("%w: there is no shard %d", kv.ErrInvalid, shard)
	}
	return t, err
}

// ask asks one node, and remembers the leader that it reports. redirected means that another node
// may answer at once.
func (t *table) ask(ctx context.Context, shard sharding.Shard, node sharding.NodeID, ask AskFunc) (redirected bool, err error) {
	status, leader, err := ask(ctx, node)
	switch {
	case status == wire.StatusNotLeader:
		redirected = t.redirect(shard, node, leader)
		return redirected, fmt.Errorf("%w: %w", kv.ErrUnavailable, notLeading(shard, node, leader))
	case err == nil:
		t.setLeader(shard, node)
	case status == wire.StatusServed:
		t.suspect(shard, node)
		redirected = errors.Is(err, transport.ErrNotSent) // another node may lead
	}
	return redirected, err
}

func groupName(s sharding.Shard) string {
	if s == sharding.Meta {
		return "the meta group"
	}
	return fmt.Sprintf("shard %d", s)
}

// Passes reports whether a failed request did nothing and may succeed later.
func Passes(err error) bool {
	return (errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrBusy)) && !errors.Is(err, transport.ErrClosed)
}

// notLeading describes what a node that cannot serve as the leader reports about the leader.
func notLeading(s sharding.Shard, asked, leader sharding.NodeID) error {
	group := groupName(s)
	if leader == "" {
		return fmt.Errorf("%s has no leader known to node %s: an election is under way, or a majority of its replicas is unavailable", group, asked)
	}
	if leader == asked {
		return fmt.Errorf("node %s leads %s but is not ready: it was just elected, or a majority does not answer it", asked, group)
	}
	return fmt.Errorf("node %s does not lead %s; it reports node %s as the leader", asked, group, leader)
}
