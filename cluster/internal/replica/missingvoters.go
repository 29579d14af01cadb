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
// no working replica, for example while it rebuilds one or has no room for a snapshot. So the replicas of such a shard
// check on each other.

const (
	voterCheckEvery = time.Second
	// missingAfter is how many checks in a row a voter must fail. A single one may only have timed out.
	missingAfter = 3
)

// voterCheck is the result of a replica's last check of the other voters.
type voterCheck struct {
	failed    map[raft.ServerID]int // how many checks in a row each voter has failed
	committed uint64                // the last entry known to be committed, which voters must reach by the next check
}

// CheckVoters keeps VoterIsMissing up to date for the shards that have a voter on an exhausted disk, until ctx ends.
func (s *Set) CheckVoters(ctx context.Context, exhausted func(sharding.NodeID) bool) {
	for wait.For(ctx, voterCheckEvery) {
		affected := make(map[*Replica][]raft.ServerID)
		for _, r := range s.All() {
			if voters := r.Voters(); slices.ContainsFunc(datadir.NodesOf(voters), exhausted) {
				affected[r] = voters
			} else {
				r.voterCheck.Store(nil)
			}
		}
		wait.Each(maps.All(affected), func(r *Replica, voters []raft.ServerID) { r.checkVoters(ctx, voters) })
	}
}

func (r *Replica) checkVoters(ctx context.Context, voters []raft.ServerID) {
	others := slices.DeleteFunc(slices.Clone(voters), func(id raft.ServerID) bool { return id == r.self })
	last := r.lastVoterCheck()
	next := voterCheck{failed: make(map[raft.ServerID]int), committed: r.machine.Position().Index}
	for i, p := range r.progressOf(ctx, others) {
		if p == nil || p.Commit < last.committed {
			next.failed[others[i]] = last.failed[others[i]] + 1
		}
		if p != nil {
			next.committed = max(next.committed, p.Commit)
		}
	}
	r.voterCheck.Store(&next)
}

func (r *Replica) lastVoterCheck() voterCheck {
	if check := r.voterCheck.Load(); check != nil {
		return *check
	}
	return voterCheck{}
}

// VoterIsMissing reports whether another voter's replica is known to be empty, not to be running, or to stay behind.
func (r *Replica) VoterIsMissing(voter raft.ServerID) bool {
	return r.lastVoterCheck().failed[voter] >= missingAfter
}
