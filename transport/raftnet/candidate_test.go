package raftnet

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// startVoter runs Raft on n2, in term 1 of a group with n1 and n3.
func (p *pair) startVoter(t *testing.T) *raft.Raft {
	cfg, store, snapshots := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	cfg.LocalID, cfg.LogOutput = raft.ServerID(server("n2")), io.Discard
	p.g2.Configure(cfg)
	var voters raft.Configuration
	for _, node := range []string{"n1", "n2", "n3"} {
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(server(node)), Address: server(node)})
	}
	testkit.Must(t, raft.BootstrapCluster(cfg, store, store, snapshots, p.g2, voters))
	voter, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, snapshots, p.g2)
	testkit.Must(t, err)
	bind(p.g2, voter, store)
	return voter
}

// The leader n1 sends n2 one message, and dies. Only n3 has a log that can win, so it needs the vote of n2.
func TestOnlyAFollowerRefusesVotesForItsLeader(t *testing.T) {
	heartbeatIn := func(term uint64) any { return &raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: term} }
	for name, c := range map[string]struct {
		prepare func(*Group)
		message any
		silence time.Duration
		granted bool
	}{
		"follower":                      {prepare: func(*Group) {}, message: heartbeatIn(1)},
		"candidate that has lost to n1": {prepare: func(g *Group) { g.Campaign(1) }, message: heartbeatIn(2), silence: time.Minute, granted: true},
		"candidate that gets a late snapshot": {
			prepare: func(*Group) { time.Sleep(2 * raftTimeout) },
			message: &raft.InstallSnapshotRequest{
				RPCHeader: header("n1"), Term: 1, SnapshotVersion: raft.SnapshotVersionMax, Size: 1,
				Configuration: raft.EncodeConfiguration(raft.Configuration{}),
			},
			silence: time.Minute, granted: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				n3 := p.open(t, "n3")
				defer n3.Close()
				g3 := n3.Group(1)
				time.Sleep(PromiseTime)
				voter := p.startVoter(t)
				defer func() { testkit.Must(t, voter.Shutdown().Error()) }()

				c.prepare(p.g2)
				synctest.Wait()
				p.g2.hearRequest(&incoming{source: server("n1"), command: c.message})
				_, err := p.g2.askRaft(c.message, strings.NewReader(""))
				testkit.Must(t, err)
				if leader, _ := voter.LeaderWithID(); leader != server("n1") {
					t.Fatalf("n2 names the leader %q, want n1", leader)
				}
				time.Sleep(c.silence)

				req := &raft.RequestPreVoteRequest{RPCHeader: header("n3"), Term: 3, LastLogIndex: 5, LastLogTerm: 2}
				var resp raft.RequestPreVoteResponse
				testkit.Must(t, g3.RequestPreVote("", server("n2"), req, &resp))
				if resp.Granted != c.granted {
					t.Errorf("pre-vote granted: %t, want %t", resp.Granted, c.granted)
				}
				var vote raft.RequestVoteResponse
				ballot := &raft.RequestVoteRequest{RPCHeader: header("n3"), Term: 3, LastLogIndex: 5, LastLogTerm: 2}
				testkit.Must(t, g3.RequestVote("", server("n2"), ballot, &vote))
				if vote.Granted != c.granted {
					t.Errorf("vote granted: %t, want %t", vote.Granted, c.granted)
				}
			})
		})
	}
}
