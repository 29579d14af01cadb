package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Raft sees an unknown candidate as a voter only if the candidate may have a newer configuration and can win.
func TestAdmitCandidate(t *testing.T) {
	for _, c := range []struct {
		name                string
		lastIndex, lastTerm uint64 // the candidate's last entry; the voter has entry 10 of term 5
		leaderCommit        uint64
		admitted            bool
	}{
		{"a longer log", 11, 5, 0, true},
		{"a later term", 9, 6, 0, true},
		{"all committed entries", 20, 5, 20, true},
		{"the same log", 10, 5, 0, false},
		{"an earlier term", 11, 4, 0, false},
		{"a longer log without a committed entry", 19, 5, 20, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				voter := raft.ServerID(server("n3"))
				p.n2.cfg.LogState = func(uint32) LogState { return LogState{[]raft.ServerID{voter}, 10, 5} }
				answerAll(p.g2, func(command any) (any, error) {
					h := command.(raft.WithRPCHeader).GetRPCHeader()
					if electoral(messageKind(command)) && ((raft.ServerID(h.ID) == voter) != c.admitted || string(h.Addr) != string(server("n1"))) {
						t.Errorf("%T has ID %s and address %s, want admitted: %t", command, h.ID, h.Addr, c.admitted)
					}
					return follower("n2")(command)
				})
				update := entries("n1", span{prev: 4, count: 1, size: 1})
				update.LeaderCommitIndex = c.leaderCommit
				if _, err := p.append(update); err != nil {
					t.Fatal(err)
				}
				pre := &raft.RequestPreVoteRequest{RPCHeader: header("n1"), Term: 8, LastLogIndex: c.lastIndex, LastLogTerm: c.lastTerm}
				if err := p.g1.RequestPreVote("", server("n2"), pre, &raft.RequestPreVoteResponse{}); err != nil {
					t.Error(err)
				}
				vote := &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 8, LastLogIndex: c.lastIndex, LastLogTerm: c.lastTerm}
				if err := p.g1.RequestVote("", server("n2"), vote, &raft.RequestVoteResponse{}); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// A server gets the entry that removes it only if that entry is committed or of an earlier term.
func TestWithholdRemoval(t *testing.T) {
	remaining := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(server("n3")), Address: server("n3")}}})
	for _, c := range []struct {
		name, target string
		term, commit uint64 // the leader's term and commit index; the removal is entry 6 of term 7
		want         int
	}{
		{"uncommitted", "n2", 7, 5, 1},
		{"committed", "n2", 7, 6, 3},
		{"of an earlier term", "n2", 8, 5, 3},
		{"of another server", "n3", 7, 5, 3},
	} {
		args := entries("n1", span{prev: 4, count: 3, size: 1})
		args.Term, args.LeaderCommitIndex = c.term, c.commit
		args.Entries[1].Type, args.Entries[1].Data = raft.LogConfiguration, remaining
		withholdRemoval(server(c.target), args)
		if len(args.Entries) != c.want {
			t.Errorf("a removal that is %s: %d entries are sent, want %d", c.name, len(args.Entries), c.want)
		}
	}
}
