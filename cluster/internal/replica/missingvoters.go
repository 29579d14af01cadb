package replica

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A node with an exhausted disk leaves a shard to the other voters if they are a majority. But a live node may have
// no working replica, for example while it rebuilds one. So the replicas of such a shard check on each other.

const (
	voterCheckEvery = time.Second
	// missingAfter is how many checks in a row a voter must fail. A single one may only have timed out.
	missingAfter = 3
)

// CheckVoters keeps VoterIsMissing up to date for the shards that have a voter on an exhausted disk, until ctx ends.
func (s *Set) CheckVoters(ctx context.Context, exhausted func(sharding.NodeID) bool) {
	for wait.For(ctx, voterCheckEvery) {
		affected := make(map[*Replica][]raft.ServerID)
		for _, r := range s.All() {
			if voters := r.Voters(); slices.ContainsFunc(datadir.NodesOf(voters), exhausted) {
				affected[r] = voters
			} else {
				r.failedChecks.Store(nil)
			}
		}
		wait.Each(maps.All(affected), func(r *Replica, voters []raft.ServerID) { r.checkVoters(ctx, voters) })
	}
}

func (r *Replica) checkVoters(ctx context.Context, voters []raft.ServerID) {
	others := slices.DeleteFunc(slices.Clone(voters), func(id raft.ServerID) bool { return id == r.self })
	failed := make(map[raft.ServerID]int)
	for i, p := range r.progressOf(ctx, others) {
		if p == nil {
			failed[others[i]] = r.checksFailedBy(others[i]) + 1
		}
	}
	r.failedChecks.Store(&failed)
}

func (r *Replica) checksFailedBy(voter raft.ServerID) int {
	if failed := r.failedChecks.Load(); failed != nil {
		return (*failed)[voter]
	}
	return 0
}

// VoterIsMissing reports whether another voter's replica is known to be empty or not to be running.
func (r *Replica) VoterIsMissing(voter raft.ServerID) bool {
	return r.checksFailedBy(voter) >= missingAfter
}
