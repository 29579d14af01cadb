package replica_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// The leader of the parent leads the child at once, with votes that were cast in advance.
func TestAChildsFirstElection(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, _ := c.others()
		var ready time.Time
		c.reached = func(_ *probedNode, step string) {
			if step == "cluster.split.ready" {
				ready = time.Now()
			}
		}
		c.begin()
		const limit = 25 * time.Millisecond // a few round trips, and no wait for a beat
		took, s := time.Since(ready), c.leader(childShard).Status()
		if s.Leader != leader.id || s.Term != replica.FirstElection || took >= limit {
			t.Errorf("%s leads term %d after %v, want %s in term %d before %v", s.Leader, s.Term, took, leader.id, replica.FirstElection, limit)
		}
		for _, n := range c.all() {
			if flushes := n.set.Config().Store.Stats().Flushes; flushes > 0 {
				t.Errorf("%s has flushed %d times", n.id, flushes)
			}
		}
	})
}

// The others' votes stand in the first election, so its winner must not lead that term a second time.
func TestTheFirstElectionIsHeldOnce(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.underWrites(func() {
			c.split()
			c.crash(c.all()...)
			if term := c.leader(childShard).Status().Term; term <= replica.FirstElection {
				t.Errorf("after a restart the child is led in term %d", term)
			}
		})
	})
}

// A child and its own child acknowledge writes, and all nodes lose power before any flush, and again while they
// restore both.
func TestChildrenSurviveWithoutAFlush(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		var replays atomic.Int64
		c.reached = func(n *probedNode, step string) {
			if step == "cluster.birth.replayed" && replays.Add(1) <= 3 {
				n.kill()
			}
		}
		c.underWrites(func() {
			c.split()
			time.Sleep(200 * time.Millisecond)
			c.beginChild(childShard)
			time.Sleep(200 * time.Millisecond)
			for range 3 { // the second replay is flushed
				c.crash(c.all()...)
			}
			c.publish()
		})
		if got := replays.Load(); got != 6 {
			t.Errorf("got %d replays, want 2 on each node", got)
		}
	})
}

// The last possible shard is restored like any other.
func TestTheLastChildIsRestored(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, _, err := c.leader(parentShard).Split(t.Context(), sharding.ShardLimit, firstMoved)
		testkit.Must(t, err)
		c.leader(sharding.ShardLimit)
		time.Sleep(simMoment)
		c.crash(c.all()...)
		c.leader(sharding.ShardLimit)
	})
}

// A child's state survives whatever removes its parent's log.
func TestAChildSurvivesItsParentsLog(t *testing.T) {
	testkit.Slow(t)
	for name, remove := range map[string]func(c *probedCluster, n *probedNode){
		"dropped":   func(c *probedCluster, n *probedNode) { testkit.Must(c.t, n.set.Drop(parentShard)) },
		"truncated": func(c *probedCluster, n *probedNode) { testkit.Must(c.t, n.parent().Truncate(c.t.Context(), 0)) },
		"replaced by a snapshot": func(c *probedCluster, n *probedNode) {
			c.connect(n, false)
			time.Sleep(5 * time.Second)
			c.trim(n)
			c.connect(n, true)
			c.eventually(func() string {
				if n.parent().Snapshots().Note() == nil {
					return "no snapshot"
				}
				return ""
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSim(t, func(_ *testing.T, c *probedCluster) {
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

// A node opens a child as a joining replica, because its map has no parent there any more, just when the parent's replica
// applies the split. The child must be either bootstrapped or joining without a state.
func TestAChildIsOpenedWhileItsParentSplits(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		late := followers[0]
		decided := make(chan bool)
		c.reached = func(n *probedNode, step string) {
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
		m := *c.newestMap()
		m.Groups = append(m.Groups[:0:0], m.Groups...)
		m.Group(parentShard).Replicas = nil
		opened := make(chan error)
		go func() { opened <- late.set.OpenPlaced(&m) }()
		time.Sleep(simMoment)
		close(decided)
		testkit.Must(t, <-opened)
		status, err := datadir.ReadVotingStatus(late.set.Config().Votes.Shard(uint32(childShard)))
		testkit.Must(t, err)
		if at := late.set.Get(childShard).Machine().Position().Index; status != datadir.VotingFull || at == 0 {
			t.Errorf("the child has status %d and is at entry %d, want a voter with its parent's state", status, at)
		}
	})
}
