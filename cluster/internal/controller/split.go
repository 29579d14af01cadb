package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Splitting a shard. The map reserves the number and the slots of the new shard, the child. The shard's
// leader takes the steps until the child has a leader (replica.Replica.Split); then the map publishes the
// child. Each step can be repeated. A split is never cancelled: until its shard can take the next step,
// everything is served as before.

// sessionsTimeout limits the wait for a hung node, so that an operator's request does not time out.
const sessionsTimeout = time.Second

// ServeSplit serves an operator's request to split a shard.
func (c *Controller) ServeSplit(ctx context.Context, request []byte) ([]byte, error) {
	s, err := wire.DecodeShardRequest(request)
	if err != nil {
		return nil, err
	}
	var a wire.SplitAnswer
	if a.Child, err = c.SplitShard(ctx, s); err != nil {
		a = wire.SplitAnswer{Verdict: c.refusal(err)}
	}
	return a.Append(nil), nil
}

// SplitShard begins to split a shard in halves and returns the number of the new shard.
func (c *Controller) SplitShard(ctx context.Context, s sharding.Shard) (child sharding.Shard, err error) {
	if err := c.askAboutSessions(ctx, s); err != nil { // first, so that a slow node does not hold the map
		return 0, err
	}
	release, err := c.holdMap(ctx)
	if err != nil {
		return 0, err
	}
	defer release()
	for {
		m, err := c.confirmedMap(ctx)
		if err != nil {
			return 0, err
		}
		g := m.Group(s)
		if g == nil || s == sharding.Meta {
			return 0, fmt.Errorf("%w: shard %d, want 1 to %d", kv.ErrInvalid, s, len(m.Groups))
		}
		if err := c.maySplit(ctx, m, g); err != nil {
			return 0, err
		}
		if err := c.reserve(ctx, m, g); !errors.Is(err, kv.ErrConflict) || ctx.Err() != nil { // or a node has a new address
			return sharding.Shard(len(m.Groups) + 1), err
		}
	}
}

// reserve begins to split a shard of a map in halves. The caller holds the map.
func (c *Controller) reserve(ctx context.Context, m *sharding.Map, g *sharding.Group) error {
	_, err := c.decide(ctx, catalogue.AppendReserve(nil, m.Epoch, g.Shard, g.Range.Middle()))
	c.work.Raise()
	return err
}

// maySplit returns why a shard should not begin to split now. All nodes must support splits, and those of
// the shard must be reachable and replicating, because a reservation cannot be withdrawn.
func (c *Controller) maySplit(ctx context.Context, m *sharding.Map, g *sharding.Group) error {
	if err := c.requireVersion(ctx, m, "splits", kv.GrowthVersion); err != nil {
		return err
	}
	for _, id := range g.Nodes() {
		if !c.alive(id) {
			return fmt.Errorf("%w: node %s, which has shard %d, is unreachable", kv.ErrUnavailable, id, g.Shard)
		}
		if c.cfg.Exhausted(id) {
			return fmt.Errorf("%w: the disk of node %s, which has shard %d, is exhausted", kv.ErrUnavailable, id, g.Shard)
		}
	}
	return nil
}

// askAboutSessions is checkSessions with the current status of a shard's nodes.
func (c *Controller) askAboutSessions(ctx context.Context, s sharding.Shard) error {
	m := c.cfg.Catalogue.Map()
	if m == nil || m.Group(s) == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sessionsTimeout)
	defer cancel()
	nodes := m.Group(s).Nodes()
	refusals := make([]error, len(nodes))
	wait.Each(slices.All(nodes), func(i int, id sharding.NodeID) {
		if !c.alive(id) {
			return
		}
		if status, err := c.status(ctx, id); err == nil {
			refusals[i] = checkSessions(s, &status)
		}
	})
	return cmp.Or(refusals...)
}

// checkSessions returns an error if a shard's leader reports too many sessions for a split. Under a
// steady load, a reservation would block the shard's moves and all other splits indefinitely.
func checkSessions(s sharding.Shard, nodes ...*coordinator.NodeStatus) error {
	for _, node := range nodes {
		for i := range node.Shards {
			if r := &node.Shards[i]; r.Shard == s && r.ManySessions {
				return fmt.Errorf("%w: shard %d has too many recent clients to split; reuse clients", kv.ErrBusy, s)
			}
		}
	}
	return nil
}

// split takes the next step of a shard's split.
func (p *placer) split(ctx context.Context, g *sharding.Group) (description string, err error) {
	description, result, err := p.askLeader(ctx, g.Shard, peer.MethodSplit, peer.AppendSplitRequest(nil, g))
	if description != "" || err != nil {
		return description, err
	}
	splitIndex, err := strconv.ParseUint(result, 10, 64)
	if err != nil {
		return "", fmt.Errorf("shard %d: where its child began: %w", g.Shard, err)
	}
	publish := func(epoch uint64) []byte { return catalogue.AppendPublish(nil, epoch, g.Shard, splitIndex) }
	if err := p.conclude(ctx, g, publish); err != nil {
		return "", err
	}
	p.c.deleted.Raise() // the child may have to drop buckets, too
	return fmt.Sprintf("shard %d has given slots %d to %d to shard %d", g.Shard, g.ChildFirst, g.Range.Last, g.Child), nil
}
