package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// flipBits flips a bit in each of a node's tables whose size is in a range, and restarts the node.
func (c *simCluster) flipBits(id sharding.NodeID, minBytes, maxBytes int, offset func(size int) int) {
	c.t.Helper()
	n := c.node(id)
	time.Sleep(time.Second) // until it has applied what is committed
	testkit.Must(c.t, n.set.cfg.Store.Flush())
	synctest.Wait()
	tables, err := filepath.Glob(filepath.Join(n.dir, datadir.StoreDir, "*.sst"))
	testkit.Must(c.t, err)
	for _, path := range tables {
		b, err := os.ReadFile(path)
		testkit.Must(c.t, err)
		if len(b) >= minBytes && len(b) <= maxBytes {
			b[offset(len(b))] ^= 1
			testkit.Must(c.t, os.WriteFile(path, b, 0o600))
		}
	}
	c.crash(n)
}

// rot damages one of the values of writeMiB. Nobody notices that before it is read.
func (c *simCluster) rot(id sharding.NodeID) {
	c.flipBits(id, 512<<10, 1<<30, func(size int) int { return size * 9 / 16 })
}

// notice makes a node read its replicas.
func (c *simCluster) notice(id sharding.NodeID) {
	c.t.Helper()
	var failed error
	for _, r := range c.node(id).set.All() {
		_, err := r.machine.Hash(c.t.Context())
		failed = errors.Join(failed, err)
	}
	if failed == nil {
		c.t.Fatalf("%s has no damage: the test shows nothing", id)
	}
}

// repairing runs a test while the nodes repair their replicas.
func (c *simCluster) repairing(test func()) {
	ctx, stop := context.WithCancel(c.t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	for _, n := range c.all() {
		control := make(chan struct{}, 1)
		onControl := func(_ context.Context, task func()) {
			control <- struct{}{}
			task()
			<-control
		}
		all.Go(func() { testkit.Must(c.t, n.set.Repair(ctx, onControl)) })
		all.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
				onControl(ctx, func() { testkit.Must(c.t, n.set.RestartAiling(ctx)) })
			}
		})
	}
	test()
}

// repaired waits until no replica is damaged. Each shard must keep a majority of its votes meanwhile.
func (c *simCluster) repaired() {
	c.t.Helper()
	c.eventually(func() (missing string) {
		rebuilding := make(map[sharding.Shard]bool)
		for _, n := range c.all() {
			for shard, r := range n.set.All() {
				if d := r.Status().Damage; d != nil {
					missing = fmt.Sprintf("%s, shard %d: %+v", n.self.ID, shard, *d)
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
func (c *simCluster) noRepairs() {
	c.t.Helper()
	c.repairing(func() { time.Sleep(simWaitLimit) })
	for _, n := range c.all() {
		if n.set.Repairs() > 0 {
			c.t.Fatalf("%s has dropped a replica\n%s", n.self.ID, c.describe())
		}
	}
}

func TestShardsHealFromOneIntactReplica(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSim(t, func(t *testing.T, c *simCluster) {
				rng := rand.New(rand.NewPCG(seed, 0))
				c.writeMiB(1)
				if seed%2 == 1 {
					c.split()
				}
				c.trim(nil)
				c.underWrites(func() {
					for _, i := range rng.Perm(3)[:2] {
						id := c.first.Nodes[i].ID
						if seed%4 < 2 {
							c.rot(id)
						} else { // the footers of all tables, including the meta group's
							c.flipBits(id, 0, 1<<30, func(size int) int { return size - 1 - rng.IntN(8) })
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
	inSim(t, func(t *testing.T, c *simCluster) {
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
		if h, err := c.leader(parentShard).machine.Hash(t.Context()); err != nil || h.Rows < 8 {
			t.Errorf("got %+v, %v, want the eight pairs", h, err)
		}
		c.underWrites(func() {})
	})
}

func TestAPostponedRepairVerifiesItsSourceOnce(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.writeMiB(1)
		c.rot("n1")
		c.notice("n1")
		verified := make(map[sharding.NodeID]int)
		c.verifying = func(leader sharding.NodeID, shard sharding.Shard) {
			if shard != parentShard {
				return
			}
			if len(verified) == 0 { // the shard needs the damaged replica's vote for a while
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
	inSim(t, func(t *testing.T, c *simCluster) {
		c.writeMiB(1)
		for _, id := range []sharding.NodeID{"n1", "n2"} {
			c.rot(id)
			c.notice(id)
		}
		for _, r := range c.node("n1").set.All() { // an earlier attempt found n3 intact
			r.verified.at.Store(sharding.NodeID("n3"), time.Now())
		}
		c.rot("n3")
		c.verifying = func(sharding.NodeID, sharding.Shard) { time.Sleep(10 * time.Second) } // n2 finds out late
		c.noRepairs()
	})
}

func TestNothingIsDroppedIfAllReplicasAreDamaged(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.writeMiB(1)
		for _, node := range c.first.Nodes {
			c.rot(node.ID)
		}
		c.notice("n1") // the others seem intact
		c.noRepairs()
		c.crash(c.all()...)
		for _, n := range c.all() {
			if s := n.set.Get(parentShard).Status(); s.Role != "quarantined" {
				t.Errorf("%s: %+v", n.self.ID, s)
			}
		}
		c.leader(sharding.Meta)
	})
}

func TestADamagedLogHasNoVote(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		leader, followers := c.others()
		c.connect(followers[0], false)
		c.writeMiB(1)
		r := leader.set.Get(parentShard)
		cause := errors.New("a flipped bit")
		r.isolate(logDamage(cause))
		testkit.Must(t, datadir.MarkLogDamaged(r.votes, cause))
		if log := (guardedLog{r.logs, r}); log.GetLog(1000, new(raft.Log)) != nil || log.DeleteRange(1, 1000) == nil {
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
	testkit.SkipIfShort(t)
	for steps := range 4 {
		inSim(t, func(t *testing.T, c *simCluster) {
			c.writeMiB(1)
			c.split()
			c.rot("n2")
			c.notice("n2")
			s := c.node("n2").set
			parent, child := s.Get(parentShard), s.Get(childShard)
			testkit.Must(t, errors.Join(parent.Close(), child.Close()))
			for _, step := range []func() error{
				func() error { return datadir.VotingLeaving.Record(parent.votes) },
				func() error { return s.drop(parentShard) },
				func() error { return datadir.VotingLeaving.Record(child.votes) },
				func() error { return s.cfg.Store.Drop(childShard) },
			}[:steps+1] {
				testkit.Must(t, step())
			}
			c.crash(c.node("n2"))
			c.repairing(c.repaired)
			c.underWrites(func() {})
		})
	}
}

func TestRepairDuringAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 4)
		defer c.stop()
		meta, done := newSimMeta(c, func(string, ...any) {})
		defer done()
		c.leader(parentShard)
		c.writeMiB(1)
		replicas := slices.Clone(c.m.Load().Group(parentShard).Replicas)
		c.rot(replicas[0])
		meta.move(parentShard, c.node(replicas[1]))
		c.spreadMap()
		c.eventually(func() string {
			if todo := meta.step(); len(c.leader(parentShard).Voters()) < 4 {
				return fmt.Sprint(todo)
			}
			return ""
		})
		leader := c.leader(parentShard)
		if successor := c.node(replicas[2]).set.Get(parentShard); leader != successor {
			testkit.Must(t, leader.HandOver(t.Context(), successor.self))
		}
		c.notice(replicas[0])
		leader = c.leader(parentShard)
		if todo := meta.step(); len(leader.Voters()) < 4 {
			t.Fatalf("an intact replica was removed before the repair: %v", todo)
		}
		c.repairing(c.repaired)
		c.underWrites(func() {})
	})
}

// Two of the child's three voters get the parent in a snapshot, and never apply the split.
func TestRepairDuringASplit(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		c.writeMiB(1)
		c.trim(nil)
		_, followers := c.others()
		for _, n := range followers {
			c.rot(n.self.ID)
		}
		time.Sleep(5 * time.Second)
		c.reached = func(_ *simNode, step string) {
			if step == "cluster.split.ready" {
				c.notice(followers[0].self.ID)
				c.notice(followers[1].self.ID)
			}
		}
		c.repairing(func() {
			c.split()
			c.repaired()
		})
		c.underWrites(func() {})
	})
}
