package replica

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/raftnet"
)

// Leads reports whether this replica believes that it is the leader, and may act as one.
func (r *Replica) Leads() bool { return r.raftLeads() && r.Can().Lead && r.epoch.Load() == nil }

// raftLeads reports whether Raft believes that this replica is the leader, even if it is halted.
func (r *Replica) raftLeads() bool {
	group := r.raft.Load()
	return group != nil && group.State() == raft.Leader
}

// leadsOthers reports whether this replica leads and there are other voters.
func (r *Replica) leadsOthers() bool { return r.raftLeads() && len(r.Voters()) > 1 }

// Shard returns the number of the replica's shard.
func (r *Replica) Shard() sharding.Shard { return r.shard }

// Machine returns the state machine.
func (r *Replica) Machine() fsm.Machine { return r.machine }

// Data returns the state machine of a data shard, or nil for the meta group.
func (r *Replica) Data() *fsm.Data { return r.data }

// refuses returns why the disk takes no entries and snapshots for this replica now, or nil.
func (r *Replica) refuses() error {
	if r.cfg.Net.Refuses == nil {
		return nil
	}
	return r.cfg.Net.Refuses(uint32(r.shard))
}

// Started returns when the replica was created.
func (r *Replica) Started() time.Time { return r.started }

// atAddr reports whether callers find this node through the map.
func (r *Replica) atAddr() bool {
	m := r.cfg.Peers.Map()
	return r.shard == sharding.Meta || m != nil && r.cfg.Peers.Self().AtAddr(m)
}

// State reads Raft's getters consistently: terms only increase, so a replica that leads in the same
// term before and after has led all the time in between.
func (r *Replica) State() readindex.State {
	group := r.raft.Load()
	if group == nil {
		return readindex.State{}
	}
	s := readindex.State{Term: group.CurrentTerm(), LeadTerm: r.machine.Position().LeadTerm}
	before := group.State() == raft.Leader
	s.Commit = group.CommitIndex()
	s.Leading = before && group.State() == raft.Leader && group.CurrentTerm() == s.Term
	_, s.Leader = group.LeaderWithID()
	return s
}

// Committed tells a follower the commit index of the leader of a term.
func (r *Replica) Committed(term, index uint64) {
	if trans := r.trans.Load(); trans != nil && index > r.machine.Position().Index {
		trans.Committed(term, index)
	}
}

// Leader returns the leader known to this replica, or "".
func (r *Replica) Leader() sharding.NodeID {
	group := r.raft.Load()
	if group == nil {
		return ""
	}
	_, id := group.LeaderWithID()
	return datadir.NodeOf(id)
}

// leadersVoters has the voters of a leader, which every read needs twice. Within a term, they change only
// after the leader has stored a configuration.
type leadersVoters struct {
	group            *raft.Raft
	term, configured uint64
	ids              []raft.ServerID
}

// Voters returns the current voters, sorted. The caller must not change them.
func (r *Replica) Voters() []raft.ServerID {
	group := r.raft.Load()
	if group == nil {
		return nil
	}
	term, configured := group.CurrentTerm(), r.configured.Load()
	if v := r.voters.Load(); v != nil && v.group == group && v.term == term && v.configured == configured {
		return v.ids
	}
	adopted := group.State() == raft.Leader && group.CommitIndex() >= configured // Raft has certainly adopted a committed configuration
	ids := slices.Clip(r.serversWith(raft.Voter))
	if adopted {
		r.voters.Store(&leadersVoters{group, term, configured, ids})
	}
	return ids
}

// checkTerm answers a leader's TermCheck. It makes the promise first and reads the term after that.
func (r *Replica) checkTerm(a readindex.TermCheck) readindex.TermAnswer {
	trans := r.trans.Load()
	// An excluded leader gets no promises, which would keep its followers from replacing it.
	promised := a.Promise && trans != nil && !r.cfg.Peers.Health().Excluded(r.Leader()) && trans.Promise()
	switch group := r.raft.Load(); {
	case group == nil || group.CurrentTerm() != a.Term:
		return readindex.Denied
	case !promised || r.trans.Load() != trans: // Raft was restarted and does not know about the promise
		return readindex.Confirmed
	default:
		return readindex.Promised
	}
}

// Promises returns the promises of the voters.
func (r *Replica) Promises() *readindex.Promises { return &r.promises }

// Status returns the replica's status.
func (r *Replica) Status() coordinator.ShardStatus {
	s := coordinator.ShardStatus{Shard: r.shard, Role: "stopped", Applied: r.machine.Position().Index}
	if r.data != nil { // the meta group's range holds marks, not slots
		s.First, s.LastSlot = r.group.Range.First, r.group.Range.Last
		for _, c := range r.data.Children() {
			s.LastSlot = min(s.LastSlot, c.Slots.First-1)
		}
	}
	s.Reads, s.Writes = r.load.rates()
	s.Snapshot, _ = r.snapshots.Covered()
	s.Received = uint64(r.cfg.Store.StagedBytes(r.shard))
	c := r.condition()
	s.Damage = c.damageStatus()
	if s.Damage != nil && !s.Damage.Rebuilding {
		s.Role, s.Reason = "quarantined", s.Damage.Cause
	}
	group := r.raft.Load()
	if group == nil {
		return s
	}
	switch state := group.State(); {
	case s.Reason != "":
	case c.passive:
		s.Role = "passive"
	case state == raft.Leader:
		s.Role = "leader"
		s.ManySessions = r.manySessions()
		s.Followers = r.followerStates(group.CurrentTerm())
	case state == raft.Follower, r.Leader() != "": // Raft remains a candidate for a while after it has lost
		s.Role = "follower"
	case state == raft.Candidate:
		s.Role = "candidate"
	}
	s.Leader = r.Leader()
	s.Term = group.CurrentTerm()
	s.Voters = datadir.NodesOf(r.Voters())
	s.Nonvoters = datadir.NodesOf(r.serversWith(raft.Nonvoter))
	s.Voteless = !c.can().Vote || !slices.Contains(r.Voters(), r.self)
	s.FirstLog, _ = r.logs.FirstIndex() // 0 if the log was dropped meanwhile
	s.Last, s.Commit = group.LastIndex(), group.CommitIndex()
	return s
}

// followerStates returns the states of the other voters, as far as the leader of a term knows them.
func (r *Replica) followerStates(term uint64) map[sharding.NodeID]coordinator.FollowerState {
	states := make(map[sharding.NodeID]coordinator.FollowerState)
	for _, id := range r.Voters() {
		// A node's earlier data directory may still have a vote, and must not hide the one that works.
		node := datadir.NodeOf(id)
		if node == datadir.NodeOf(r.self) || states[node] == coordinator.FollowerCurrent {
			continue
		}
		switch r.follower(term, id).Lag {
		case raftnet.KeepsUp:
			states[node] = coordinator.FollowerCurrent
		case raftnet.Lags:
			states[node] = coordinator.FollowerLagging
		case raftnet.NeedsSnapshot:
			states[node] = coordinator.FollowerNeedsSnapshot
		}
	}
	return states
}

// damageStatus returns nil for an intact replica.
func (c condition) damageStatus() *coordinator.Damage {
	switch {
	case c.damage() != nil:
		return &coordinator.Damage{Cause: c.damage().Error(), Waiting: c.waiting, Log: c.logDamage != nil}
	case c.joining && c.rebuilding != "":
		return &coordinator.Damage{Cause: c.rebuilding, Rebuilding: true}
	}
	return nil
}
