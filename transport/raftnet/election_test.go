package raftnet

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// slowVotes is a stable store whose syncs end when release is closed.
type slowVotes struct {
	held    atomic.Bool
	release chan struct{}
}

func (v *slowVotes) Hold() { v.held.Store(true) }

func (v *slowVotes) Sync() error {
	<-v.release
	return nil
}

// withSlowVotes runs Raft on n2, whose votes are not durable until the test calls sync. n1 grants all requests.
func withSlowVotes(t *testing.T, test func(t *testing.T, p *pair, n2 *raft.Raft, sync func())) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g1, follower("n1"))
		n2 := p.startVoter(t)
		defer func() { testkit.Must(t, n2.Shutdown().Error()) }()
		l, votes := *p.g2.local.Load(), &slowVotes{release: make(chan struct{})}
		l.votes = votes
		p.g2.local.Store(&l)

		test(t, p, n2, func() {
			if !votes.held.Load() {
				t.Error("the term and the vote were not held for one write")
			}
			close(votes.release)
			synctest.Wait()
		})
	})
}

func TestACandidateCountsNoVoteBeforeItsOwnIsDurable(t *testing.T) {
	withSlowVotes(t, func(t *testing.T, p *pair, n2 *raft.Raft, sync func()) {
		p.g2.Campaign(1)
		time.Sleep(time.Second)
		if p.n1.Stats().MessagesSent == 0 || n2.State() != raft.Candidate {
			t.Errorf("n2 is a %v after %d answers, want a candidate that has asked", n2.State(), p.n1.Stats().MessagesSent)
		}

		time.Sleep(15 * time.Second)
		sync()
		if n2.State() != raft.Leader || n2.CurrentTerm() != 2 {
			t.Errorf("n2 is a %v in term %d, want it to win its first election", n2.State(), n2.CurrentTerm())
		}
	})
}

func TestAVoterAnswersOnlyWhenItsVoteIsDurable(t *testing.T) {
	withSlowVotes(t, func(t *testing.T, p *pair, _ *raft.Raft, sync func()) {
		var granted atomic.Bool
		go func() {
			var resp raft.RequestVoteResponse
			req := &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 7, LastLogIndex: 1, LastLogTerm: 1}
			granted.Store(p.g1.RequestVote("", server("n2"), req, &resp) == nil && resp.Granted)
		}()
		time.Sleep(15 * time.Second)
		early := granted.Load()
		sync()
		if early || !granted.Load() {
			t.Errorf("granted before the sync: %t, and after it: %t", early, granted.Load())
		}
	})
}

func TestALostRequestForAVoteIsRepeated(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		p.isolate("n2", lost)
		began := time.Now()
		time.AfterFunc(5*time.Second, func() { p.isolate("n2", up) })
		if got, err := p.vote(); err != nil || !got.Granted || time.Since(began) > 5*time.Second+beatInterval {
			t.Errorf("got %+v, %v after %v; want the vote as soon as the link works", got, err, time.Since(began))
		}
	})
}

func TestEntriesWaitForAFollowerThatReportsASlowSync(t *testing.T) {
	const syncTime = 3 * appendTimeout
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, func(command any) (any, error) {
			beat := &nodeBeat{syncs: SyncTimes{Last: syncTime}, groups: []groupBeat{{shard: 1}}}
			p.n1.Receive(identity("n2"), frameOf(server("n2"), server("n1"), record{shard: beatShard}, beat))
			time.Sleep(syncTime)
			return follower("n2")(command)
		})
		if got, err := p.append(entries("n1", span{count: 1, size: 1})); err != nil || !got.Success {
			t.Errorf("got %+v, %v; want success", got, err)
		}
	})
}

func TestNoPromiseOutlastsASilentLeader(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		_, err := p.append(entries("n1", span{prev: 1}))
		testkit.Must(t, err)
		for range 2 * maxSilence / beatInterval {
			p.g2.Promise()
			if !p.g2.follows(0) && p.g2.Promised() > 0 {
				t.Fatalf("the leader is given up, but a promise lasts for %v more", p.g2.Promised())
			}
			time.Sleep(beatInterval)
		}
	})
}
