package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/leadership"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/sharding"
)

// flipBits flips a bit in each of a node's tables whose size is in a range.
// From then on, repairs wait for a call of repairing.
func (c *probedCluster) flipBits(id sharding.NodeID, minBytes, maxBytes int, offset func(size int) int) {
	c.t.Helper()
	c.repairsHeld.Store(true)
	n := c.node(id)
	time.Sleep(time.Second) // until it has applied what is committed
	testkit.Must(c.t, n.set.Config().Store.Flush())
	synctest.Wait()
	tables, err := filepath.Glob(filepath.Join(n.host.Disk.Dir(), datadir.StoreDir, "*.sst"))
	testkit.Must(c.t, err)
	for _, path := range tables {
		b, err := os.ReadFile(path)
		testkit.Must(c.t, err)
		if len(b) >= minBytes && len(b) <= maxBytes {
			b[offset(len(b))] ^= 1
			testkit.Must(c.t, os.WriteFile(path, b, 0o600))
		}
	}
}

// rot damages one of the values of writeMiB. Nobody notices that before it is read, as at a restart.
func (c *probedCluster) rot(id sharding.NodeID) {
	c.flipBits(id, 512<<10, 1<<30, func(size int) int { return size * 9 / 16 })
	time.Sleep(simMoment)
	if c.node(id).set.Config().Store.HasDamage() {
		c.t.Fatalf("%s has noticed the damage at once: the test shows nothing", id)
	}
}

// notice makes a node read its replicas.
func (c *probedCluster) notice(id sharding.NodeID) {
	c.t.Helper()
	c.node(id).opened(parentShard)
	var failed error
	for _, r := range c.node(id).set.All() {
		_, err := r.Machine().Hash(c.t.Context())
		failed = errors.Join(failed, err, r.Machine().Verify(c.t.Context())) // Hash may find a block in the cache
	}
	if failed == nil {
		c.t.Fatalf("%s has no damage: the test shows nothing", id)
	}
}

// repairing runs a test while the nodes may repair their replicas.
func (c *probedCluster) repairing(test func()) {
	c.repairsHeld.Store(false)
	defer c.repairsHeld.Store(true)
	test()
}

// repaired waits until no replica is damaged. Each shard must keep a majority of its votes meanwhile.
func (c *probedCluster) repaired() {
	c.t.Helper()
	c.eventually(func() (missing string) {
		rebuilding := make(map[sharding.Shard]bool)
		for _, n := range c.all() {
			if n.peers.Map() == nil || n.set.Get(sharding.Meta) == nil && c.newestMap().Meta.Holds(n.id) {
				missing = fmt.Sprintf("%s has not opened its replicas", n.id)
			}
			for shard, r := range n.set.All() {
				if d := r.Status().Damage; d != nil {
					missing = fmt.Sprintf("%s, shard %d: %+v", n.id, shard, *d)
					if d.Rebuilding && rebuilding[shard] {
						c.t.Fatalf("two replicas start over at once\n%s", c.describe())
					}
					rebuilding[shard] = rebuilding[shard] || d.Rebuilding
				}
			}
		}
		return missing
	})
}

// noRepairs checks that no replica starts over.
func (c *probedCluster) noRepairs() {
	c.t.Helper()
	c.repairing(func() { time.Sleep(simWaitLimit) })
	for _, n := range c.all() {
		if n.set.Repairs() > 0 {
			c.t.Fatalf("%s has dropped a replica\n%s", n.id, c.describe())
		}
	}
}

func TestShardsHealFromOneIntactReplica(t *testing.T) {
	testkit.Slow(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSim(t, func(t *testing.T, c *probedCluster) {
				rng := rand.New(rand.NewPCG(seed, 0))
				c.writeMiB(1)
				if seed%2 == 1 {
					c.split()
				}
				c.trim(nil)
				c.underWrites(func() {
					for _, i := range rng.Perm(3)[:2] {
						id := c.all()[i].id
						if seed%4 < 2 {
							c.rot(id)
						} else { // the footers of all tables, including the meta group's
							c.flipBits(id, 0, 1<<30, func(size int) int { return size - 1 - rng.IntN(8) })
							c.crash(c.node(id)) // footers are read only when tables are opened
						}
						c.notice(id)
					}
					c.repairing(func() { time.Sleep(time.Duration(rng.Int64N(int64(4 * time.Second)))) })
					c.crash(c.all()[rng.IntN(3)])
					c.repairing(c.repaired)
				})
			})
		})
	}
}

func TestDamagedReplicasPassOnTheEntriesThatOnlyTheyHave(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.connect(c.node("n3"), false)
		c.leader(parentShard)
		c.writeMiB(1)
		for _, id := range []sharding.NodeID{"n1", "n2"} {
			c.rot(id)
			c.notice(id)
		}
		c.noRepairs()
		c.connect(c.node("n3"), true)
		c.repairing(c.repaired)
		if h, err := c.leader(parentShard).Machine().Hash(t.Context()); err != nil || h.Rows < 8 {
			t.Errorf("got %+v, %v, want the eight pairs", h, err)
		}
		c.underWrites(func() {})
	})
}

func TestAPostponedRepairVerifiesItsSourceOnce(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		damaged, cause := c.node("n1").set.Get(parentShard), errors.New("a flipped bit")
		damaged.DamageLog(cause) // so it must start over
		testkit.Must(t, datadir.MarkLogDamaged(damaged.Votes(), cause))
		verified := make(map[sharding.NodeID]int)
		c.verifying = func(leader sharding.NodeID, shard sharding.Shard) {
			if shard != parentShard {
				return
			}
			if len(verified) == 0 { // the shard has no majority for a while
				third := c.node("n2")
				if leader == "n2" {
					third = c.node("n3")
				}
				c.connect(third, false)
				time.AfterFunc(5*time.Second, func() { c.connect(third, true) })
			}
			verified[leader]++
		}
		c.repairing(c.repaired)
		if max(verified["n2"], verified["n3"]) != 1 {
			t.Errorf("got the verifications %v, want one for each leader", verified)
		}
	})
}

func TestTheLastIntactReplicaIsVerifiedAgain(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		for _, id := range []sharding.NodeID{"n1", "n2"} {
			c.rot(id)
			c.notice(id)
		}
		for _, r := range c.node("n1").set.All() { // an earlier attempt found n3 intact
			r.MarkVerified("n3")
		}
		c.rot("n3")
		c.verifying = func(sharding.NodeID, sharding.Shard) { time.Sleep(10 * time.Second) } // n2 finds out late
		c.noRepairs()
	})
}

func TestNothingIsDroppedIfAllReplicasAreDamaged(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		for _, n := range c.all() {
			c.rot(n.id)
		}
		c.notice("n1") // the others seem intact
		c.noRepairs()
		c.crash(c.all()...)
		for _, n := range c.all() {
			if s := n.parent().Status(); s.Role != "quarantined" {
				t.Errorf("%s: %+v", n.id, s)
			}
		}
		c.leader(sharding.Meta)
	})
}

func TestADamagedLogHasNoVote(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		c.connect(followers[0], false)
		c.writeMiB(1)
		r := leader.set.Get(parentShard)
		cause := errors.New("a flipped bit")
		r.DamageLog(cause)
		testkit.Must(t, datadir.MarkLogDamaged(r.Votes(), cause))
		if log := r.GuardedLog(); log.GetLog(1000, new(raft.Log)) != nil || log.DeleteRange(1, 1000) == nil {
			t.Error("Raft could panic, or truncate the log")
		}
		c.noRepairs()
		c.crash(leader)
		c.noRepairs()
		if followers[1].leads(parentShard) != nil {
			t.Fatal("the damaged replica has voted")
		}
		c.connect(followers[0], true)
		c.repairing(c.repaired)
		c.underWrites(func() {})
	})
}

// A crash can interrupt the drop of two shards that share a table.
func TestARepairContinuesAfterACrash(t *testing.T) {
	testkit.Slow(t)
	for steps := range 4 {
		t.Run(fmt.Sprint(steps), func(t *testing.T) {
			inSim(t, func(t *testing.T, c *probedCluster) {
				c.writeMiB(1)
				c.split()
				c.rot("n2")
				c.notice("n2")
				s := c.node("n2").set
				parent, child := s.Get(parentShard), s.Get(childShard)
				testkit.Must(t, errors.Join(parent.Close(), child.Close()))
				for _, step := range []func() error{
					func() error { return datadir.VotingLeaving.Record(parent.Votes()) },
					func() error { return s.Drop(parentShard) },
					func() error { return datadir.VotingLeaving.Record(child.Votes()) },
					func() error { return s.Config().Store.Drop(childShard) },
				}[:steps+1] {
					testkit.Must(t, step())
				}
				c.crash(c.node("n2"))
				c.repairing(c.repaired)
				c.underWrites(func() {})
			})
		})
	}
}

// A node is killed when it has deleted the states of two shards, and has installed neither copy.
func TestAReplicaWithoutItsStateVotesAndIsRepaired(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		c.split()
		c.trim(nil)
		c.rot("n2")
		c.notice("n2")
		killed := make(chan *probedNode)
		c.reached = func(n *probedNode, step string) {
			if step == "cluster.repair.discarded" {
				n.kill()
				killed <- n
			}
		}
		c.repairing(func() {
			select {
			case <-killed:
			case <-time.After(simWaitLimit):
				t.Fatalf("no state was discarded\n%s", c.describe())
			}
		})
		c.reached = func(*probedNode, string) {}
		c.connect(c.node("n1"), false)
		c.crash(c.node("n2"), c.node("n3"))
		for _, s := range []sharding.Shard{parentShard, childShard} {
			if can := c.node("n2").opened(s).Can(); !can.Vote || can.Serve || can.Count {
				t.Errorf("shard %d: got %+v, want a replica that only votes", s, can)
			}
			c.leader(s) // it needs that vote
		}
		c.repairing(c.repaired)
		c.connect(c.node("n1"), true)
		c.underWrites(func() {})
	})
}

func TestRepairDuringAMove(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, nodesim.Config{Nodes: 4}, func(t *testing.T, c *probedCluster) {
		c.leader(parentShard)
		c.writeMiB(1)
		replicas := slices.Clone(c.newestMap().Group(parentShard).Replicas)
		c.rot(replicas[0])
		added := c.spare(parentShard)
		c.stepsHeld.Store(true)
		c.move(parentShard, c.node(replicas[1]))
		c.spreadMap()
		added.opened(parentShard)
		c.commit(raft.AddNonvoter, added)
		c.commit(raft.AddVoter, added)
		leader := c.leader(parentShard)
		if successor := c.node(replicas[2]).set.Get(parentShard); leader != successor {
			testkit.Must(t, leader.HandOver(t.Context(), successor.Server()))
		}
		c.notice(replicas[0])
		leader = c.leader(parentShard)
		m := c.newestMap()
		prepared := func(context.Context, []raft.Server, replica.Change) (string, error) { return "", nil }
		did, err := leader.Reconfigure(t.Context(), leadership.WantedServers(m, m.Group(parentShard)), prepared)
		if err == nil || len(leader.Voters()) < 4 {
			t.Fatalf("an intact replica was removed before the leader has verified its own: %q, %v", did, err)
		}
		c.repairing(c.repaired)
		c.underWrites(func() {})
	})
}

// Two of the child's three voters get the parent in a snapshot, and never apply the split.
func TestRepairDuringASplit(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.writeMiB(1)
		c.trim(nil)
		_, followers := c.others()
		for _, n := range followers {
			c.rot(n.id)
		}
		time.Sleep(5 * time.Second)
		c.reached = func(_ *probedNode, step string) {
			if step == "cluster.split.ready" {
				c.notice(followers[0].id)
				c.notice(followers[1].id)
			}
		}
		c.repairing(func() {
			c.split()
			c.repaired()
		})
		c.underWrites(func() {})
	})
}
