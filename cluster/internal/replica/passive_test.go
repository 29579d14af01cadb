package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// reopenPassive closes the data shards of nodes, and opens the wanted ones as passive replicas.
func (c *probedCluster) reopenPassive(wanted func(*sharding.Group, sharding.NodeID) bool, nodes ...*probedNode) {
	m := c.newestMap()
	for _, n := range nodes {
		for _, g := range m.Groups {
			testkit.Must(c.t, n.set.Remove(g.Shard))
		}
		testkit.Must(c.t, n.set.OpenPassive(m, wanted))
	}
}

func allShards(*sharding.Group, sharding.NodeID) bool { return true }

// activate replaces the passive replicas of nodes with ordinary ones.
func (c *probedCluster) activate(nodes ...*probedNode) {
	for _, n := range nodes {
		testkit.Must(c.t, n.set.ClosePassive())
		testkit.Must(c.t, n.set.OpenPlaced(c.newestMap()))
	}
}

func TestAPassiveReplicaCommitsAnyNumberOfEntriesAndAppliesThemLater(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.reopenPassive(allShards, followers[0])
		passive := followers[0]
		r := passive.set.Get(parentShard)
		before := r.Status()
		time.Sleep(time.Second)
		c.connect(followers[1], false)
		for i := range 300 { // Raft queues 128 batches for a state machine
			command := codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: fmt.Sprint(i)}})
			if result := c.propose(parentShard, command); result.Outcome != kv.OutcomeApplied {
				t.Fatalf("write %d has no majority\n%s", i, c.describe())
			}
		}
		testkit.Must(t, r.Truncate(t.Context(), 0))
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
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		c.reopenPassive(allShards, c.all()...)
		time.Sleep(5 * time.Second)
		term := c.all()[0].parent().State().Term
		time.Sleep(5 * time.Second)
		var follower *probedNode
		for _, n := range c.all() {
			r := n.set.Get(parentShard)
			if s := r.Status(); s.Term != term || s.Leader == "" || s.HealthyVoter() || r.Can().Serve {
				t.Errorf("%s: want a leader in term %d, and no claim to serve\n%s", n.id, term, c.describe())
			}
			if r.Raft().State() != raft.Leader {
				follower = n
			}
		}
		c.activate(follower)
		time.Sleep(5 * time.Second)
		if follower.leads(parentShard) == nil {
			t.Fatalf("%s could serve the shard, but does not lead it\n%s", follower.id, c.describe())
		}
		c.writeMiB(1)
	})
}

func TestAPassiveLeaderDoesNotHandOverToAReplicaThatIsBehind(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		behind := followers[0]
		behind.full.Store(true)
		c.writeMiB(1)
		c.connect(followers[1], false)
		c.reopenPassive(allShards, leader, behind)
		c.activate(behind)
		time.Sleep(5 * time.Second)
		term := leader.parent().State().Term
		time.Sleep(30 * time.Second)
		if s := leader.parent().State(); !s.Leading || s.Term != term {
			t.Errorf("%s should still lead in term %d\n%s", leader.id, term, c.describe())
		}
	})
}

func TestAPassiveReplicaCatchesUpFromASnapshot(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.reopenPassive(allShards, followers[0])
		passive := followers[0]
		c.writeMiB(1)
		time.Sleep(time.Second)
		c.connect(passive, false)
		c.writeMiB(2)
		c.trim(passive)
		c.connect(passive, true)
		time.Sleep(20 * time.Second)
		if passive.parent().Status().Snapshot == 0 {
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
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.underWrites(c.split)
		time.Sleep(time.Second)
		id := c.all()[0].id
		wanted := func(g *sharding.Group, node sharding.NodeID) bool { return g.Shard != childShard || node != id }
		c.reopenPassive(wanted, c.all()...)
		time.Sleep(10 * time.Second)
		for _, n := range c.all() {
			if s := n.parent().Status(); s.Applied >= s.Commit {
				t.Errorf("%s has applied %d of %d entries, want it to commit without applying", n.id, s.Applied, s.Commit)
			}
		}
		if set := c.node(id).set; set.Get(childShard) != nil {
			t.Error("the parent has opened its child")
		} else if done, err := set.StartOver(t.Context(), childShard); !done || err != nil {
			t.Errorf("the child has not started over: %v", err)
		}
		c.activate(c.all()...)
		c.eventually(func() string {
			if r := c.node(id).set.Get(childShard); r == nil || r.MustCatchUp() {
				return "the child has not returned"
			}
			return ""
		})
	})
}
