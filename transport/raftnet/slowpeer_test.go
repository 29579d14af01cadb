package raftnet

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

// withSlowFollower calls n2 slow, and makes n3 a third voter that acknowledges the entries of groups.
func (p *pair) withSlowFollower(t *testing.T, groups ...*Group) {
	p.n1.cfg.Slow = func(node string) bool { return node == "n2" }
	p.n1.cfg.LogState = func(uint32) LogState {
		return LogState{Voters: []raft.ServerID{raft.ServerID(server("n1")), raft.ServerID(server("n2")), raft.ServerID(server("n3"))}}
	}
	n3 := p.open(t, "n3")
	t.Cleanup(func() { n3.Close() })
	for _, g := range groups {
		answerAll(n3.Group(g.shard), follower("n3"))
		go func() {
			for g.sleep(time.Second / 4) {
				g.AppendEntries("", server("n3"), entries("n1", span{prev: 1}), new(raft.AppendEntriesResponse))
			}
		}()
	}
	time.Sleep(time.Second)
}

func TestRepeatedSnapshotsWaitUnlessTheSlowFollowerIsNeeded(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.withSlowFollower(t, p.g1)
		installer(p.g2, func([]byte) {})
		expect := func(want error, shortest, longest time.Duration) {
			t.Helper()
			began := time.Now()
			_, err := p.install(bytes.NewReader(nil))
			if took := time.Since(began); !errors.Is(err, want) || took < shortest || took > longest {
				t.Fatalf("got %v after %v, want %v after %v to %v", err, took, want, shortest, longest)
			}
		}
		expect(nil, 0, 0)
		expect(errPostponed, minSnapshotPause, minSnapshotPause)
		expect(nil, 0, 0)
		p.isolate("n3", lost)
		expect(errPostponed, 0, appendTimeout)
		expect(nil, 0, 0)
	})
}

func TestSlowFollowersLeaveASnapshotSlotFree(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		groups := []*Group{p.g1, p.n1.Group(2)}
		p.withSlowFollower(t, groups...)
		installer(p.g2, func([]byte) {})
		installer(p.n2.Group(2), func([]byte) {})
		data, source := io.Pipe()
		done := make(chan error)
		for _, g := range groups {
			go func() {
				_, err := installOn(g, data)
				done <- err
			}()
		}
		synctest.Wait()
		if got := len(p.n1.sending); got != 1 {
			t.Errorf("%d slots are in use, want 1", got)
		}
		source.Close()
		testkit.Must(t, errors.Join(<-done, <-done))
	})
}

func TestUrgentEntriesUseTheControlQueue(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.n1.cfg.Urgent = func(uint32) bool { return true }
		p.tap = func(_, _ string, queue transport.Queue, _ []byte) {
			if queue != transport.QueueControl {
				t.Errorf("a frame used queue %d", queue)
			}
		}
		answerAll(p.g2, follower("n2"))
		_, err := p.append(entries("n1", span{count: 1}))
		testkit.Must(t, err)
		pipeline, err := p.g1.AppendEntriesPipeline("", server("n2"))
		testkit.Must(t, err)
		future, err := pipeline.AppendEntries(entries("n1", span{prev: 1, count: 1}), new(raft.AppendEntriesResponse))
		testkit.Must(t, err)
		testkit.Must(t, future.Error())
	})
}

// The follower misses all entries and heartbeats, but its own requests for votes arrive.
func TestADeafFollowerDelaysNoCommitAndCausesNoElection(t *testing.T) {
	inCluster(t, 1, nil, func(t *testing.T, c *cluster) {
		c.apply(1)
		leader := c.leader(0)
		term := leader.CurrentTerm()
		from, _ := Node(leader.Leader())
		deaf := "n1"
		if from == deaf {
			deaf = "n2"
		}
		c.await("all replicas have the entry", func() bool { return c.allSettled(1) })
		for _, state := range []link{lost, cut, up} {
			c.set(from, deaf, state)
			for range 3 {
				time.Sleep(3 * time.Second)
				began := time.Now()
				testkit.Must(t, leader.Apply(nil, 0).Error())
				if took := time.Since(began); took > 2*lazyDelay || leader.CurrentTerm() != term {
					t.Fatalf("a commit took %v in term %d, want term %d", took, leader.CurrentTerm(), term)
				}
			}
		}
	})
}
