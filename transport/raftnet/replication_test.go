package raftnet

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestClusterAppliesInOrder(t *testing.T) {
	inCluster(t, 4, nil, func(t *testing.T, c *cluster) {
		c.apply(500)
		took := c.await("all 2,000 commands are everywhere", func() bool { return c.allSettled(500) })
		// Followers learn of the last commit after CommitTimeout, which raft draws from one to two of it.
		if limit := 2 * 2 * commitTimeout; took > limit {
			t.Errorf("the last follower knew after %v, want at most %v", took, limit)
		}
		want := c.replicas["n1"][2].fsm.all()
		for i, got := range want {
			if got != fmt.Sprintf("2/%d", i) {
				t.Fatalf("command %d of shard 2: got %q", i, got)
			}
		}
		for node, n := range c.nets {
			s := n.Stats()
			if dropped := s.DroppedQueueFull + s.DroppedUnsent + s.DroppedForged + s.DroppedMalformed + s.DroppedInboxFull; dropped != 0 {
				t.Errorf("%s dropped messages of a healthy cluster: %+v", node, s)
			}
		}
	})
}

// A node that was away soon has everything after its return, whether its peers noticed (cut) or not
// (lost), in one direction or both.
func TestClusterHeals(t *testing.T) {
	for _, fault := range []struct {
		name   string
		impair func(c *cluster, l link)
		link   link
	}{
		{"cut off", func(c *cluster, l link) { c.isolate("n3", l) }, cut},
		{"lost both ways", func(c *cluster, l link) { c.isolate("n3", l) }, lost},
		{"cannot send", func(c *cluster, l link) {
			c.set("n3", "n1", l)
			c.set("n3", "n2", l)
		}, cut},
		{"cannot be heard", func(c *cluster, l link) {
			c.set("n3", "n1", l)
			c.set("n3", "n2", l)
		}, lost},
		{"cannot hear", func(c *cluster, l link) {
			c.set("n1", "n3", l)
			c.set("n2", "n3", l)
		}, lost},
	} {
		t.Run(fault.name, func(t *testing.T) {
			inCluster(t, 4, nil, func(t *testing.T, c *cluster) {
				c.apply(10)
				fault.impair(c, fault.link)
				c.await("the others lead", func() bool {
					for shard := range c.shards {
						if l := c.leader(shard); l == nil || c.replicas["n3"][shard].raft.State() == raft.Leader {
							return false
						}
					}
					return true
				})
				c.apply(490)
				time.Sleep(2 * appendTimeout)
				fault.impair(c, up)
				took := c.await("n3 has all commands", func() bool { return c.allSettled(500) })
				t.Logf("all 2,000 commands everywhere %v after the heal", took)
				if limit := 3 * time.Second; took > limit {
					t.Errorf("healed in %v, want at most %v", took, limit)
				}
			})
		})
	}
}

// A group is restarted within its process, as a watchdog would do, while the other groups of the
// node continue.
func TestGroupRestarts(t *testing.T) {
	inCluster(t, 4, nil, func(t *testing.T, c *cluster) {
		c.apply(10)
		for _, node := range c.nodes { // leader and followers
			r := c.replicas[node][2]
			if err := r.raft.Shutdown().Error(); err != nil {
				t.Fatal(err)
			}
			c.await("shard 2 has a leader", func() bool { return c.leader(2) != nil })
			c.apply(10)
			c.boot(node, r, c.nets[node].Group(2))
		}
		c.await("the restarted groups have all commands", func() bool { return c.allSettled(40) })
	})
}

func TestLeadershipIsTransferred(t *testing.T) {
	inCluster(t, 1, nil, func(t *testing.T, c *cluster) {
		c.apply(10)
		old := c.leader(0)
		if err := old.LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		c.await("another leads", func() bool {
			l := c.leader(0)
			return l != nil && l != old
		})
		c.apply(10)
		c.await("all commands are everywhere", func() bool { return c.allSettled(20) })
	})
}
