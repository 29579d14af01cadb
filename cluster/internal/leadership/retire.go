package leadership

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// redirectPause is how long no caller may have asked a retired node for a shard that it led:
	// longer than the pause between the calls of a busy client.
	redirectPause = 100 * time.Millisecond
	// redirectTime limits the wait for that.
	redirectTime = time.Second
	// handOverTimeout limits the attempts to hand over a shard on fast disks, so that a node stops in time.
	handOverTimeout = 3 * time.Second
)

// Stop prevents this node from being chosen as a leader, and from transferring leaderships for
// balance.
func (b *Balancer) Stop() { b.stopping.Store(true) }

// Stopping reports whether Stop was called.
func (b *Balancer) Stopping() bool { return b.stopping.Load() }

// HandOver transfers all leaderships, until ctx ends, and prevents this node from leading again. It
// returns when callers have found the new leaders.
func (b *Balancer) HandOver(ctx context.Context) {
	b.cfg.Replicas.Net.Resign()
	if b.handOver(ctx, func(*replica.Replica) bool { return true }) {
		b.awaitRedirects(ctx)
	}
}

// Redirected records that this node has redirected a caller to another leader.
func (b *Balancer) Redirected() { b.redirected.Store(time.Now().UnixNano()) }

// awaitRedirects waits until no caller needs to be redirected to the new leaders any more.
func (b *Balancer) awaitRedirects(ctx context.Context) {
	began := time.Now()
	for time.Since(began) < redirectTime {
		last := time.Unix(0, b.redirected.Load())
		if last.Before(began) {
			last = began
		}
		left := redirectPause - time.Since(last)
		if left <= 0 || !wait.For(ctx, left) {
			return
		}
	}
}

// leading returns the selected replicas that lead other voters.
func (b *Balancer) leading(selected func(*replica.Replica) bool) []*replica.Replica {
	var led []*replica.Replica
	for _, r := range b.cfg.Replicas.All() {
		if selected(r) && r.Leads() && len(r.Voters()) > 1 {
			led = append(led, r)
		}
	}
	return led
}

// handOver transfers the leaderships of the selected replicas concurrently. It reports whether there were any.
func (b *Balancer) handOver(ctx context.Context, selected func(*replica.Replica) bool) (some bool) {
	led := b.leading(selected)
	if len(led) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Replicas.Net.Patience(handOverTimeout))
	defer cancel()
	unreachable := b.unreachableVoters(ctx, led)
	wait.Each(slices.All(led), func(_ int, r *replica.Replica) {
		var err error
		for _, to := range b.urgentTargets(ctx, r, unreachable) {
			if err = r.HandOver(ctx, to); err == nil {
				return
			}
		}
		if err != nil {
			b.cfg.Logger.Warn("leadership not handed over", "shard", r.Shard(), "error", err)
		}
	})
	return true
}

// unreachableVoters returns, for each other voter of some shards, why it is not reachable, or nil. It asks each of
// them once, apart from slow ones: they are the last resort whatever they answer.
func (b *Balancer) unreachableVoters(ctx context.Context, led []*replica.Replica) map[raft.ServerID]error {
	unreachable := make(map[raft.ServerID]error)
	m := b.cfg.Peers.Map()
	if m == nil {
		return unreachable
	}
	covoters := make(map[raft.ServerID][]raft.ServerID) // servers that share a shard with the given one
	for _, r := range led {
		voters := r.Voters()
		for _, id := range voters {
			covoters[id] = append(covoters[id], voters...)
		}
	}
	delete(covoters, b.self())
	var mu sync.Mutex // guards unreachable
	wait.Each(maps.All(covoters), func(id raft.ServerID, others []raft.ServerID) {
		err := errNotAsked
		if !b.isSlow(datadir.NodeOf(id)) {
			slices.Sort(others)
			err = b.checkReachable(ctx, m, id, slices.Compact(others))
		}
		mu.Lock()
		defer mu.Unlock()
		unreachable[id] = err
	})
	return unreachable
}

// urgentTargets returns the servers to try in turn for a node that stops, or has paused a shard. If no other voter
// seems alive, it returns "", which lets Raft choose.
func (b *Balancer) urgentTargets(ctx context.Context, r leadingReplica, unreachable map[raft.ServerID]error) []raft.ServerID {
	h := handover{reason: pausing}
	if b.Stopping() {
		h.reason = stopping
	}
	candidates := b.askCandidates(ctx, b.cfg.Peers.Map(), r, h, func(id raft.ServerID) error { return unreachable[id] })
	if len(candidates) == 0 {
		return []raft.ServerID{""}
	}
	ids, _ := rankSuccessors(h, candidates) // without any, the leader keeps the shard
	return ids
}
