package leadership

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file gathers the facts from which rankSuccessors chooses.

// leadingReplica is what the search for a successor needs of a *replica.Replica.
type leadingReplica interface {
	Shard() sharding.Shard
	Voters() []raft.ServerID
	CaughtUp(raft.ServerID, peer.Progress) error
}

// errNotAsked stands for the answer of a slow node for which there is no time.
var errNotAsked = errors.New("the node is slow, and was not asked")

// candidates returns the other voters that a handover considers, without asking them. m may be nil.
func (b *Balancer) candidates(m *sharding.Map, r leadingReplica, h handover) (candidates []candidate) {
	order := b.successors(m, r.Shard())
	for _, id := range r.Voters() {
		c := candidate{id: id, fitness: b.fitness(m, id, r.Shard()), slow: b.isSlow(datadir.NodeOf(id)), place: placeIn(order, id)}
		c.onProbation = b.cfg.Network.OnProbation(datadir.NodeOf(id))
		if id != b.self() && h.considers(c) {
			candidates = append(candidates, c)
		}
	}
	return candidates
}

// askCandidates returns the candidates with their answers. It asks them concurrently. checkReachable returns why a
// server is not reachable, or nil.
func (b *Balancer) askCandidates(
	ctx context.Context, m *sharding.Map, r leadingReplica, h handover, checkReachable func(raft.ServerID) error,
) []candidate {
	candidates := b.candidates(m, r, h)
	wait.Each(slices.All(candidates), func(i int, _ candidate) {
		c := &candidates[i]
		c.unreachable = checkReachable(c.id)
		if errors.Is(c.unreachable, errMisaddressed) {
			c.unreachable, c.misaddressed = nil, true
		}
		switch {
		case c.unreachable != nil && h.objection(*c) != nil: // a second timeout would only delay the others
		case c.slow && h.reason == stopping:
			c.lagging = errNotAsked
		default:
			var strain sync.WaitGroup
			strain.Go(func() { c.warming, c.congested = b.cfg.Peers.Strain(ctx, datadir.NodeOf(c.id)) })
			b.askProgress(ctx, r, c)
			strain.Wait()
		}
	})
	return candidates
}

// askProgress adds what a candidate says about its replica, which may not be running although its node is alive.
func (b *Balancer) askProgress(ctx context.Context, r leadingReplica, c *candidate) {
	p, err := b.cfg.Peers.Progress(ctx, c.id, r.Shard())
	if err != nil {
		c.lagging = err
		return
	}
	c.commit = p.Commit
	c.voting = !p.Joining
	c.halted = !p.MayLead()
	c.lagging = r.CaughtUp(c.id, p)
}

// bestSuccessor asks the candidates for one shard, and returns the best one, or why there is none.
func (b *Balancer) bestSuccessor(ctx context.Context, m *sharding.Map, r leadingReplica, h handover) (raft.ServerID, error) {
	checkReachable := func(id raft.ServerID) error {
		if h.reason == steppingDown { // nobody serves the shard meanwhile, and there may be no map
			return nil
		}
		return b.checkReachable(ctx, m, id, r.Voters())
	}
	h.misaddressed = b.misaddressed()
	ids, err := rankSuccessors(h, b.askCandidates(ctx, m, r, h, checkReachable))
	if err != nil {
		return "", err
	}
	return ids[0], nil
}

// Successor returns the voter that should replace a leader that cannot serve its shard, or "". The voter must have
// committed minCommit.
func (b *Balancer) Successor(ctx context.Context, r *replica.Replica, minCommit uint64) raft.ServerID {
	to, err := b.bestSuccessor(ctx, b.cfg.Peers.Map(), r, handover{reason: steppingDown, minCommit: minCommit})
	if err != nil {
		b.cfg.Logger.Debug("no successor", "shard", r.Shard(), "because", err)
	}
	return to
}
