package raftnet

import (
	"slices"

	"github.com/hashicorp/raft"
)

// While a group's configuration changes, its replicas disagree about who votes. hashicorp/raft (v1.7.3) departs
// from the Raft dissertation in two ways that can then leave a live majority without a leader:
//
//   - It refuses a candidate that is not a voter in its own configuration, which may be outdated. §4.1 requires
//     that vote. See admitCandidate.
//   - A server stops campaigning as soon as its log has the entry that removes it, although the others may still
//     need it until that entry is committed (§4.2.2). See withholdRemoval.
//
// Neither remedy affects safety: Raft still decides each vote by term and log, and it tolerates lost messages.

// LogState describes the log of a local replica.
type LogState struct {
	Voters              []raft.ServerID // the voters in its newest configuration
	LastIndex, LastTerm uint64          // position of its last entry, or of its snapshot if that is newer
}

// admitCandidate lets Raft consider a vote or pre-vote request from a server that may have become a voter by
// entries that this replica lacks. It replaces the request's ID by that of a known voter. Raft uses the ID only
// to look up the candidate in its configuration; it records votes by address.
//
// Raft continues to refuse other unknown servers, without changing its term. That keeps a removed server from
// disrupting the group: either its log is no newer than this one, or it lacks entries that a leader has reported
// as committed. A replica that knows neither may grant it a pre-vote, but a majority does not.
func (g *Group) admitCandidate(command any) {
	var header *raft.RPCHeader
	var lastIndex, lastTerm uint64
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		header = &req.RPCHeader
		lastIndex = req.LastLogIndex
		lastTerm = req.LastLogTerm
	case *raft.RequestPreVoteRequest:
		header = &req.RPCHeader
		lastIndex = req.LastLogIndex
		lastTerm = req.LastLogTerm
	default:
		return
	}
	own := g.net.cfg.LogState(g.shard)
	if len(own.Voters) == 0 || slices.Contains(own.Voters, raft.ServerID(header.ID)) {
		return
	}
	newer := position{lastTerm, lastIndex}.compare(position{own.LastTerm, own.LastIndex}) > 0
	if newer && lastIndex >= g.leaderCommit {
		header.ID = []byte(own.Voters[0])
	}
}

// withholdRemoval cuts a request before an uncommitted entry that removes target from the group. Otherwise, if
// the leader failed now, target might have the newest log: it would neither campaign nor vote for the others.
//
// Raft sends such an entry only as a courtesy, and does not count the answer. Entries that are committed or of
// earlier terms are sent, because a server that has been added again needs them.
func withholdRemoval(target raft.ServerAddress, args *raft.AppendEntriesRequest) {
	at := slices.IndexFunc(args.Entries, func(e *raft.Log) bool {
		return e.Type == raft.LogConfiguration && e.Term == args.Term && e.Index > args.LeaderCommitIndex &&
			!slices.ContainsFunc(raft.DecodeConfiguration(e.Data).Servers, func(s raft.Server) bool { return s.Address == target })
	})
	if at >= 0 {
		args.Entries = args.Entries[:at]
	}
}
