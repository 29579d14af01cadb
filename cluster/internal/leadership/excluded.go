package leadership

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Keeping calls away from a slow or drained node
//
// Package health decides which nodes are excluded. Such a node loses its leaderships in one of two
// ways:
//
//  1. It transfers them all at once, to fit voters that are reachable and have caught up. That loses
//     no write in progress. Without such a voter it keeps the shard.
//  2. A very slow node may learn of its condition late, or be unable to finish a transfer within
//     Raft's time-out. So after takeOverDelay its followers treat it like a leader that has died
//     (failover.go), if the fit ones are a majority. That needs nothing from the slow node. They
//     also renew none of its leases, which would keep them from voting.
//
// It still stands for election when it hears no leader, because it may have the only complete log.
// Holding it back would prolong that outage, whereas a shard that it wins moves on at the next
// tick. Pre-votes keep it from deposing a leader whose heartbeats it has missed.
//
// As a follower it delays no call, since commits need only a majority, and each peer has its own
// queues and goroutines. The remaining paths are closed where they begin:
//
//	readindex/standby.go   a leader never relies on its answer alone to confirm a read
//	raftnet/slowpeer.go    a slow node gets one snapshot at a time, and repeated ones rarely
//	coordinator/route      it serves no reads, and is not the first guess for a leader
//	client/through.go      a client moves to another of its addresses
//	gateway/redis          its Sentinel sends clients to other nodes

// takeOverDelay is how long followers leave an excluded leader to transfer a shard itself.
const takeOverDelay = 1500 * time.Millisecond

// evacuate transfers the shards that this node leads although it is excluded.
func (b *Balancer) evacuate(ctx context.Context, m *sharding.Map, preferred map[sharding.Shard]raft.ServerID) {
	led := b.leading(func(r *replica.Replica) bool { return b.fitness(m, b.self(), r.Shard()) == excluded })
	attempts := make(map[sharding.Shard]func() (failed bool))
	for _, r := range led {
		attempts[r.Shard()] = func() bool {
			to, err := b.bestSuccessor(ctx, m, r, handover{reason: evacuating, preferred: preferred[r.Shard()]})
			return err == nil && !b.transfer(ctx, r, to)
		}
	}
	b.attemptEvacuations(attempts)
}

// attemptEvacuations makes attempts concurrently, except for shards whose last one failed within transferPause.
func (b *Balancer) attemptEvacuations(attempts map[sharding.Shard]func() (failed bool)) {
	shards := slices.Collect(maps.Keys(attempts))
	failed := make([]bool, len(shards))
	wait.Each(slices.All(shards), func(i int, s sharding.Shard) {
		failed[i] = !time.Now().Before(b.evacuateAfter[s]) && attempts[s]()
	})
	for i, s := range shards {
		if failed[i] {
			b.evacuateAfter[s] = time.Now().Add(transferPause)
		}
	}
}

// takeOver stands for election in the shards that an excluded node has led for too long, if this
// node has the newest log of the fit voters.
func (b *Balancer) takeOver(ctx context.Context, m *sharding.Map) {
	overdue := make(map[sharding.NodeID][]*replica.Replica)
	since := make(map[sharding.Shard]time.Time)
	for s, r := range b.cfg.Replicas.All() {
		leader := r.Leader()
		if !b.mayDepose(m, r, leader) {
			continue
		}
		began, known := b.excludedSince[s]
		if !known {
			began = time.Now()
		}
		since[s] = began
		if time.Since(began) >= takeOverDelay {
			overdue[leader] = append(overdue[leader], r)
		}
	}
	b.excludedSince = since
	for leader, replicas := range overdue {
		b.succeed(ctx, leader, replicas, 0) // the logs still grow, so the next tick ranks them anew
	}
}

// mayDepose reports whether a leader is excluded, and this node's replica could replace it.
func (b *Balancer) mayDepose(m *sharding.Map, r *replica.Replica, leader sharding.NodeID) bool {
	return b.isExcluded(leader) && b.fitness(m, b.self(), r.Shard()) == fit &&
		r.Can().Lead && b.mayElect() == nil && !b.misaddressed()
}
