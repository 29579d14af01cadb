package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// restartPassive restarts nodes with passive replicas of all shards.
func (c *simCluster) restartPassive(nodes ...*simNode) {
	c.votesOnly = func(*sharding.Group, sharding.NodeID) bool { return true }
	c.crash(nodes...)
	c.votesOnly = nil
}

// activate replaces the passive replicas of nodes with ordinary ones.
func (c *simCluster) activate(nodes ...*simNode) {
	for _, n := range nodes {
		testkit.Must(c.t, n.set.ClosePassive())
		testkit.Must(c.t, n.set.OpenPlaced(c.m.Load()))
	}
}

func TestAPassiveReplicaCommitsAnyNumberOfEntriesAndAppliesThemLater(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		_, followers := c.others()
		c.restartPassive(followers[0])
		passive := c.node(followers[0].self.ID)
		r := passive.set.Get(parentShard)
		before := r.Status()
		time.Sleep(time.Second)
		c.connect(followers[1], false)
		for i := range 300 { // Raft queues 128 batches for a state machine
			command := kv.AppendSet(nil, kv.Origin{}, 1, []kv.Pair{{Key: fmt.Sprint(i)}})
			if result := c.propose(parentShard, command); result.Outcome != kv.OutcomeApplied {
				t.Fatalf("write %d has no majority\n%s", i, c.describe())
			}
		}
		testkit.Must(t, r.Snapshot(t.Context(), 0))
		testkit.Must(t, r.Close())
		if now := r.Status(); now.Applied != before.Applied || now.Snapshot != before.Snapshot {
			t.Errorf("the state or the snapshot has advanced from %+v to %+v", before, now)
		}
		c.connect(followers[1], true)
		c.activate(passive)
		c.underWrites(func() {}) // checks that all replicas are equal
	})
}

func TestAPassiveLeaderStepsDownOnlyForAReplicaThatServes(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.writeMiB(1)
		c.restartPassive(c.all()...)
		maintain := func() {
			for range 20 {
				time.Sleep(250 * time.Millisecond)
				for _, n := range c.all() {
					testkit.Must(t, n.set.RestartAiling(t.Context()))
				}
			}
		}
		maintain()
		term := c.all()[0].set.Get(parentShard).State().Term
		maintain()
		var follower *simNode
		for _, n := range c.all() {
			r := n.set.Get(parentShard)
			if s := r.Status(); s.Term != term || s.Leader == "" || s.HealthyVoter() || r.Can().Serve {
				t.Errorf("%s: want a leader in term %d, and no claim to serve\n%s", n.self.ID, term, c.describe())
			}
			if !r.raftLeads() {
				follower = n
			}
		}
		c.activate(follower)
		maintain()
		if follower.leads(parentShard) == nil {
			t.Fatalf("%s could serve the shard, but does not lead it\n%s", follower.self.ID, c.describe())
		}
		c.writeMiB(1)
	})
}

func TestAPassiveReplicaCatchesUpFromASnapshot(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		_, followers := c.others()
		c.restartPassive(followers[0])
		passive := c.node(followers[0].self.ID)
		c.writeMiB(1)
		time.Sleep(time.Second)
		c.connect(passive, false)
		c.writeMiB(2)
		c.trim(passive)
		c.connect(passive, true)
		time.Sleep(20 * time.Second)
		if passive.set.Get(parentShard).Status().Snapshot == 0 {
			t.Fatalf("no snapshot was installed\n%s", c.describe())
		}
		c.connect(followers[1], false)
		c.writeMiB(3)
		c.connect(followers[1], true)
		c.activate(passive)
		c.underWrites(func() {})
	})
}

func TestPassiveReplicasLetAChildStartOver(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.underWrites(c.split)
		time.Sleep(time.Second)
		id := c.all()[0].self.ID
		c.votesOnly = func(g *sharding.Group, node sharding.NodeID) bool { return g.Shard != childShard || node != id }
		c.crash(c.all()...)
		time.Sleep(10 * time.Second)
		for _, n := range c.all() {
			if s := n.set.Get(parentShard).Status(); s.Applied >= s.Commit {
				t.Errorf("%s has applied %d of %d entries, want it to commit without applying", n.self.ID, s.Applied, s.Commit)
			}
		}
		if set := c.nodes[id].set; set.Get(childShard) != nil {
			t.Error("the parent has opened its child")
		} else if done, err := set.StartOver(t.Context(), childShard); !done || err != nil {
			t.Errorf("the child has not started over: %v", err)
		}
		c.activate(c.all()...)
		c.eventually(func() string {
			if r := c.nodes[id].set.Get(childShard); r == nil || r.condition().newcomer {
				return "the child has not returned"
			}
			return ""
		})
	})
}
