package replica

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The leader of the parent leads the child at once, with votes that were cast in advance.
func TestAChildsFirstElection(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		leader, _ := c.others()
		var ready time.Time
		c.reached = func(_ *simNode, step string) {
			if step == "cluster.split.ready" {
				ready = time.Now()
			}
		}
		c.begin()
		took, s := time.Since(ready), c.leader(childShard).Status()
		if s.Leader != leader.self.ID || s.Term != firstElection || took >= campaignTick {
			t.Errorf("%s leads term %d after %v, want %s in term %d before %v", s.Leader, s.Term, took, leader.self.ID, firstElection, campaignTick)
		}
		for _, n := range c.all() {
			if flushes := n.set.cfg.Store.Stats().Flushes; flushes > 0 {
				t.Errorf("%s has flushed %d times", n.self.ID, flushes)
			}
		}
	})
}

// The others' votes stand in the first election, so its winner must not lead that term a second time.
func TestTheFirstElectionIsHeldOnce(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.underWrites(func() {
			c.split()
			c.crash(c.all()...)
			if term := c.leader(childShard).Status().Term; term <= firstElection {
				t.Errorf("after a restart the child is led in term %d", term)
			}
		})
	})
}

// A child and its own child acknowledge writes, and all nodes lose power before any flush, and again while they
// restore both.
func TestChildrenSurviveWithoutAFlush(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		var replays atomic.Int64
		c.reached = func(n *simNode, step string) {
			if step == "cluster.birth.replayed" && replays.Add(1) <= 3 {
				n.down.Store(true)
				runtime.Goexit()
			}
		}
		c.underWrites(func() {
			c.split()
			time.Sleep(200 * time.Millisecond)
			splitIndex := c.beginChild(childShard)
			time.Sleep(200 * time.Millisecond)
			for range 3 { // the second replay is flushed
				c.crash(c.all()...)
			}
			c.publishChild(childShard, splitIndex)
		})
		if got := replays.Load(); got != 6 {
			t.Errorf("got %d replays, want 2 on each node", got)
		}
	})
}

// The last possible shard is restored like any other.
func TestTheLastChildIsRestored(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		_, _, err := c.leader(parentShard).Split(t.Context(), sharding.ShardLimit, firstMoved)
		testkit.Must(t, err)
		c.leader(sharding.ShardLimit)
		synctest.Wait()
		c.crash(c.all()...)
		c.leader(sharding.ShardLimit)
	})
}

// A child's state survives whatever removes its parent's log.
func TestAChildSurvivesItsParentsLog(t *testing.T) {
	for name, remove := range map[string]func(c *simCluster, n *simNode){
		"dropped":   func(c *simCluster, n *simNode) { testkit.Must(c.t, n.set.drop(parentShard)) },
		"truncated": func(c *simCluster, n *simNode) { testkit.Must(c.t, n.set.Get(parentShard).Snapshot(c.t.Context(), 0)) },
		"replaced by a snapshot": func(c *simCluster, n *simNode) {
			c.connect(n, false)
			time.Sleep(5 * time.Second)
			c.trim(n)
			c.connect(n, true)
			c.eventually(func() string {
				if n.set.Get(parentShard).snapshots.Note() == nil {
					return "no snapshot"
				}
				return ""
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSim(t, func(_ *testing.T, c *simCluster) {
				_, followers := c.others()
				c.underWrites(func() {
					c.split()
					time.Sleep(200 * time.Millisecond)
					remove(c, followers[0])
					c.crash(followers[0])
				})
			})
		})
	}
}

// A node opens a child as a newcomer, because its map has no parent there any more, just when the parent's replica
// applies the split. The child must be either bootstrapped or a newcomer without a state.
func TestAChildIsOpenedWhileItsParentSplits(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		leader, followers := c.others()
		late := followers[0]
		decided := make(chan bool)
		c.reached = func(n *simNode, step string) {
			switch {
			case n == leader && step == "cluster.split.ready":
				c.connect(late, false)
			case n == late && step == "cluster.birth.decided":
				decided <- true
				<-decided
			}
		}
		c.split()
		c.connect(late, true)
		<-decided
		m := *c.m.Load()
		m.Groups = append(m.Groups[:0:0], m.Groups...)
		m.Group(parentShard).Replicas = nil
		opened := make(chan error)
		go func() { opened <- late.set.OpenPlaced(&m) }()
		synctest.Wait()
		close(decided)
		testkit.Must(t, <-opened)
		status, err := datadir.ReadVotingStatus(late.set.cfg.Votes.Shard(uint32(childShard)))
		testkit.Must(t, err)
		if at := late.set.Get(childShard).machine.Position().Index; status != datadir.VotingFull || at == 0 {
			t.Errorf("the child has status %d and is at entry %d, want a voter with its parent's state", status, at)
		}
	})
}

// A split that began with format version 4 is completed as older programs would: they cannot replay it.
func TestChildrenOfAnOlderFormatAreFlushed(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.version = kv.SplitsVersion
		c.underWrites(func() {
			c.split()
			c.reached = func(n *simNode, step string) {
				if step == "cluster.birth.replayed" {
					t.Errorf("%s had no state of the child", n.self.ID)
				}
			}
			c.crash(c.all()...)
			c.leader(childShard)
		})
	})
}
