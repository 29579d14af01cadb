package raftnet

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestWaitingRequestsReachRaftAsOne(t *testing.T) {
	type request = *raft.AppendEntriesRequest
	after := func(prev uint64, count int) request { return entries("n1", span{prev: prev, count: count}) }
	large := func(prev uint64) request {
		return entries("n1", span{prev: prev, count: 1, size: maxAppendBytes * 2 / 5})
	}
	committing, laterTerm, otherLog := after(3, 0), after(2, 1), after(2, 1)
	committing.LeaderCommitIndex = 2
	laterTerm.Term++
	otherLog.PrevLogTerm--

	for name, c := range map[string]struct {
		waiting []request
		want    []string // the indexes of each request's entries
		commit  uint64   // the commit index of the last request
		refused bool
	}{
		"consecutive":      {waiting: []request{after(1, 2), committing, after(3, 1)}, want: []string{"2-4"}, commit: 2},
		"refused":          {waiting: []request{after(1, 1), after(2, 1)}, want: []string{"2-3"}, refused: true},
		"gap":              {waiting: []request{after(1, 1), after(3, 1), after(4, 1)}, want: []string{"2-2", "4-5"}},
		"repetition":       {waiting: []request{after(1, 2), after(2, 2)}, want: []string{"2-3", "3-4"}},
		"later term":       {waiting: []request{after(1, 1), laterTerm}, want: []string{"2-2", "3-3"}},
		"other log":        {waiting: []request{after(1, 1), otherLog}, want: []string{"2-2", "3-3"}},
		"too many bytes":   {waiting: []request{large(1), large(2), large(3)}, want: []string{"2-3", "4-4"}},
		"too many entries": {waiting: []request{after(1, 1000), after(1001, 25)}, want: []string{"2-1001", "1002-1026"}},
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				all := append([]request{after(0, 1)}, c.waiting...) // the others wait behind the first
				answered := make(chan struct{}, len(all))
				for _, req := range all {
					go func() {
						if resp, err := p.append(req); err != nil || resp.Success == c.refused {
							t.Errorf("request after entry %d: got %+v, %v", req.PrevLogEntry, resp, err)
						}
						answered <- struct{}{}
					}()
					synctest.Wait()
				}
				var got []string
				var commit uint64
				answerAll(p.g2, func(command any) (any, error) {
					req := command.(request)
					got = append(got, fmt.Sprint(req.PrevLogEntry+1, "-", req.PrevLogEntry+uint64(len(req.Entries))))
					commit = req.LeaderCommitIndex
					return &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: req.Term, Success: !c.refused}, nil
				})
				for range all {
					<-answered
				}
				if !slices.Equal(got[1:], c.want) || commit != c.commit {
					t.Errorf("Raft got %q with the commit index %d, want %q with %d", got[1:], commit, c.want, c.commit)
				}
				if left := p.g2.inboxed.Load(); left != 0 {
					t.Errorf("the empty inbox counts %d bytes", left)
				}
			})
		})
	}
}
