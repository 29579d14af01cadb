package replica

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
)

// Status returns the replica's status.
func (r *Replica) Status() coordinator.ShardStatus {
	s := coordinator.ShardStatus{
		Shard: r.shard, Role: "stopped",
		First: r.group.Range.First, LastSlot: r.group.Range.Last,
		Applied: r.machine.Position().Index,
	}
	if r.data != nil {
		for _, c := range r.data.Children() {
			s.LastSlot = min(s.LastSlot, c.Slots.First-1)
		}
	}
	s.Reads, s.Writes = r.load.rates()
	s.Snapshot, _ = r.snapshots.Covered()
	s.Received = uint64(r.cfg.Store.StagedBytes(r.shard))
	if bad := r.quarantine.Load(); bad != nil {
		s.Role, s.Reason = "quarantined", (*bad).Error()
	}
	group := r.raft.Load()
	if group == nil {
		return s
	}
	switch group.State() {
	case raft.Leader:
		s.Role = "leader"
	case raft.Follower:
		s.Role = "follower"
	case raft.Candidate:
		s.Role = "candidate"
	}
	s.Leader, s.Term, s.Voters = r.Leader(), group.CurrentTerm(), datadir.NodesOf(r.Voters())
	s.Nonvoters = datadir.NodesOf(r.serversWith(raft.Nonvoter))
	s.Voteless = !slices.Contains(r.Voters(), r.self)
	s.Last, s.Commit = group.LastIndex(), group.CommitIndex()
	return s
}
