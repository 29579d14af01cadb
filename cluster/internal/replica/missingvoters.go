package replica

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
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
	voters    map[raft.ServerID]voterRecord
	committed uint64 // the last entry known to be committed
}

type voterRecord struct {
	commit uint64 // the highest commit index that the voter has reported
	failed int    // how many checks in a row it has failed
}

// after returns the record after a check. p is nil if the voter has no working replica. On slow disks, a voter always
// learns of commits late, so being behind counts only if it does not advance either.
func (v voterRecord) after(p *peer.Progress, committed uint64) voterRecord {
	if p == nil || p.Commit < committed && p.Commit <= v.commit {
		v.failed++
		return v
	}
	return voterRecord{commit: max(v.commit, p.Commit)}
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
	next := voterCheck{voters: make(map[raft.ServerID]voterRecord), committed: r.machine.Position().Index}
	for i, p := range r.progressOf(ctx, others) {
		next.voters[others[i]] = last.voters[others[i]].after(p, last.committed)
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

// VoterIsMissing reports whether another voter's replica is known to be empty, not to be running, or to be stuck.
func (r *Replica) VoterIsMissing(voter raft.ServerID) bool {
	return r.lastVoterCheck().voters[voter].failed >= missingAfter
}
