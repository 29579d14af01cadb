package raftnet

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A joining replica gets its leader's messages, but no requests for its vote.
func TestAJoiningReplicaAbstains(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.g2.Close()
		p.g2 = p.n2.JoiningGroup(1)
		answerAll(p.g2, follower("n2"))
		if _, err := p.append(entries("n1", span{prev: 4, count: 3, size: 10})); err != nil {
			t.Errorf("AppendEntries: %v", err)
		}
		if got, err := p.vote(); err == nil {
			t.Errorf("RequestVote: got %+v, want none", got)
		}
		var pre raft.RequestPreVoteResponse
		if err := p.g1.RequestPreVote("", server("n2"), &raft.RequestPreVoteRequest{RPCHeader: header("n1"), Term: 8}, &pre); err == nil {
			t.Errorf("RequestPreVote: got %+v, want none", pre)
		}
		var now raft.TimeoutNowResponse
		if err := p.g1.TimeoutNow("", server("n2"), &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &now); err == nil {
			t.Error("TimeoutNow was answered")
		}
		if got := p.n2.Stats().DroppedAbstained; got != 3 {
			t.Errorf("dropped %d, want 3", got)
		}
		p.g2.MayVote()
		if got, err := p.vote(); err != nil || !got.Granted {
			t.Errorf("RequestVote afterwards: got %+v, %v; want a vote", got, err)
		}
	})
}

// A node that has resigned refuses to lead, immediately, and still votes.
func TestResigned(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		takeOver := func() error {
			return p.g1.TimeoutNow("", server("n2"), &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &raft.TimeoutNowResponse{})
		}
		if err := takeOver(); err != nil {
			t.Errorf("TimeoutNow before: %v", err)
		}
		p.n2.Resign()
		began := time.Now()
		if err := takeOver(); err == nil || !strings.Contains(err.Error(), "the node is stopping") || time.Since(began) > 0 {
			t.Errorf("TimeoutNow: got %v after %v, want a refusal at once", err, time.Since(began))
		}
		if got, err := p.vote(); err != nil || !got.Granted {
			t.Errorf("RequestVote: got %+v, %v; want a vote", got, err)
		}
	})
}
