package leadership

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// redirectPause is how long no caller may have asked a retired node for a shard that it led:
	// longer than the pause between the calls of a busy client.
	redirectPause = 100 * time.Millisecond
	// redirectTime limits the wait for that.
	redirectTime = time.Second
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
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	settled := b.settledSuccessors(ctx, led)
	wait.Each(slices.All(led), func(_ int, r *replica.Replica) {
		var err error
		for _, candidate := range b.successors(ctx, r.Shard(), r.Voters(), r.Status().Last, settled) {
			if err = r.HandOver(ctx, candidate); err == nil {
				return
			}
		}
		if err != nil {
			b.cfg.Logger.Warn("leadership not handed over", "shard", r.Shard(), "error", err)
		}
	})
	return true
}

// settledSuccessors returns which of the servers that may succeed this one are settled. It asks each of
// them once, apart from slow ones: they are the last resort whatever they answer.
func (b *Balancer) settledSuccessors(ctx context.Context, led []*replica.Replica) map[raft.ServerID]bool {
	settled := make(map[raft.ServerID]bool)
	m := b.cfg.Peers.Map()
	if m == nil {
		return settled
	}
	covoters := make(map[raft.ServerID][]raft.ServerID) // servers that share a shard with the given one
	for _, r := range led {
		voters := r.Voters()
		for _, id := range voters {
			covoters[id] = append(covoters[id], voters...)
		}
	}
	maps.DeleteFunc(covoters, func(id raft.ServerID, _ []raft.ServerID) bool {
		return id == b.self() || b.isSlow(datadir.NodeOf(id))
	})
	var mu sync.Mutex // guards settled
	wait.Each(maps.All(covoters), func(id raft.ServerID, others []raft.ServerID) {
		slices.Sort(others)
		err := b.settled(ctx, m, id, slices.Compact(others))
		mu.Lock()
		defer mu.Unlock()
		settled[id] = err == nil
	})
	return settled
}

// successors returns the servers that may lead a shard after this node: first those that are settled and
// have caught up, then the fitter ones, otherwise in the order of the map. If no voter is alive it
// returns "", which lets Raft choose. A server that cannot serve the shard is the last resort of a
// node that stops. For a node that has only paused the shard, it is no successor.
func (b *Balancer) successors(ctx context.Context, shard sharding.Shard, voters []raft.ServerID, last uint64, settled map[raft.ServerID]bool) []raft.ServerID {
	m := b.cfg.Peers.Map()
	if m == nil {
		return []raft.ServerID{""}
	}
	type candidate struct {
		id             raft.ServerID
		fitness        fitness
		penalty, place int
		mustNotLead    bool
	}
	var order []sharding.NodeID
	if g := m.Group(shard); g != nil { // not one that has just been split off another
		order = g.Replicas
	}
	var candidates []candidate
	for _, id := range voters {
		if f := b.fitness(m, id, shard); id != b.self() && f != absent {
			candidates = append(candidates, candidate{id: id, fitness: f, place: slices.Index(order, datadir.NodeOf(id))})
		}
	}
	wait.Each(slices.All(candidates), func(i int, _ candidate) {
		h := &candidates[i]
		if b.Stopping() && b.isSlow(datadir.NodeOf(h.id)) { // no time to ask it
			h.penalty++
		} else if err := b.caughtUp(ctx, h.id, shard, last, transferLag); errors.Is(err, errMustNotLead) {
			h.penalty += 4
			h.mustNotLead = true
		} else if err != nil || b.isSlow(datadir.NodeOf(h.id)) {
			h.penalty++
		}
		if !settled[h.id] {
			h.penalty += 2
		}
	})
	slices.SortFunc(candidates, func(x, y candidate) int {
		return cmp.Or(cmp.Compare(x.penalty, y.penalty), cmp.Compare(x.fitness, y.fitness), cmp.Compare(x.place, y.place))
	})
	if len(candidates) == 0 {
		return []raft.ServerID{""}
	}
	if !b.Stopping() {
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return c.mustNotLead })
	}
	ids := make([]raft.ServerID, len(candidates))
	for i, h := range candidates {
		ids[i] = h.id
	}
	return ids
}
