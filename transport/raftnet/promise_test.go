package raftnet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// elections are the requests that begin or decide an election.
var elections = map[string]func(p *pair) error{
	"vote": func(p *pair) error {
		_, err := p.vote()
		return err
	},
	"pre-vote": func(p *pair) error {
		return p.g1.RequestPreVote("", server("n2"), &raft.RequestPreVoteRequest{RPCHeader: header("n1"), Term: 8}, &raft.RequestPreVoteResponse{})
	},
	"transfer": func(p *pair) error {
		return p.g1.TimeoutNow("", server("n2"), &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &raft.TimeoutNowResponse{})
	},
}

// A replica that promised gets election requests when the promise has ended, and its
// leader's messages all the time.
func TestPromisesAreKept(t *testing.T) {
	for name, elect := range elections {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				answerAll(p.g2, follower("n2"))
				if !p.g2.Promise() {
					t.Fatal("no promise")
				}
				began := time.Now()
				heard := make(chan time.Duration, 1)
				go func() {
					if err := elect(p); err != nil {
						t.Error(err)
					}
					heard <- time.Since(began)
				}()
				synctest.Wait()
				_, answered := p.ask(t, appendTimeout)
				if answer, ok := (<-answered).(*raft.AppendEntriesResponse); !ok || time.Since(began) >= PromiseTime {
					t.Errorf("the leader's heartbeat: got %+v after %v", answer, time.Since(began))
				}
				if took := <-heard; took != PromiseTime {
					t.Errorf("raft answered after %v, want %v", took, PromiseTime)
				}
			})
		})
	}
}

// A renewed promise lasts longer.
func TestPromisesAreRenewed(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		p.g2.Promise()
		began := time.Now()
		go func() {
			time.Sleep(PromiseTime / 2)
			p.g2.Promise()
		}()
		if _, err := p.vote(); err != nil || time.Since(began) != PromiseTime*3/2 {
			t.Errorf("a vote after %v, %v; want %v", time.Since(began), err, PromiseTime*3/2)
		}
	})
}

// A replica that is handling an election request promises nothing: it may already have voted.
func TestNoPromiseWhileRaftDecides(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		voted := make(chan error, 1)
		go func() {
			_, err := p.vote()
			voted <- err
		}()
		rpc := <-p.g2.Consumer()
		if p.g2.Promise() {
			t.Error("a promise while raft has a request for a vote")
		}
		rpc.Respond(follower("n2")(rpc.Command))
		if err := <-voted; err != nil {
			t.Error(err)
		}
		if !p.g2.Promise() {
			t.Error("no promise after raft has answered")
		}
	})
}

// A replica that promised does not ask for votes either.
func TestCandidatesKeepPromises(t *testing.T) {
	for _, name := range []string{"vote", "pre-vote"} {
		inPair(t, func(t *testing.T, p *pair) {
			answerAll(p.g2, follower("n2"))
			p.g1.Promise()
			p.tap = func(from, _ string, _ transport.Queue, _ []byte) {
				if from == "n1" && p.g1.promise.left() > 0 {
					t.Errorf("%s: asked for before the promise ended", name)
				}
			}
			if err := elections[name](p); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// A restarted replica does not know what it promised before.
func TestReplicasBeginWithAPromise(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		if err := p.g2.Close(); err != nil {
			t.Fatal(err)
		}
		p.g2 = p.n2.Group(1)
		began := time.Now()
		answerAll(p.g2, follower("n2"))
		if _, err := p.vote(); err != nil || time.Since(began) != PromiseTime {
			t.Errorf("a vote after %v, %v; want %v", time.Since(began), err, PromiseTime)
		}
	})
}
