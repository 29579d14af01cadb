package raftnet

import (
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// local is the replica that uses a group.
type local struct {
	raft       *raft.Raft
	log        raft.LogStore
	votes      votes
	succession func() []string
	bound      time.Time
}

// Bind gives the group its Raft instance, with that instance's log and stable store. The group then decides when it stands
// for election, and lets followers catch up at the speed of the link. succession returns the nodes in the order in which
// they should lead. The instance's state machine must come from Group.Paced, and its time-outs from Group.Configure.
func (g *Group) Bind(r *raft.Raft, log raft.LogStore, votes votes, succession func() []string) {
	g.local.Store(&local{raft: r, log: log, votes: votes, succession: succession, bound: time.Now()})
}

// servers returns the members in the newest configuration. It does not wait for Raft.
func (l *local) servers() []raft.Server { return l.raft.GetConfiguration().Configuration().Servers }

func (l *local) voters() []raft.ServerAddress { return votersOf(l.servers()) }

func votersOf(servers []raft.Server) (voters []raft.ServerAddress) {
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s.Address)
		}
	}
	return voters
}

// LastEntry returns the last entry of a Raft instance's log, or of its snapshot. It does not wait for Raft.
func LastEntry(r *raft.Raft) (index, term uint64) {
	stats := r.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // formatted by Raft
		return n
	}

	index, term = number("last_log_index"), number("last_log_term")
	if snapshot := number("last_snapshot_index"); snapshot > index {
		return snapshot, number("last_snapshot_term")
	}
	return index, term
}
