package replica_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// withPairs is inSim with a filled bucket, whose pairs must be on all replicas in the end.
func withPairs(t *testing.T, test func(c *probedCluster)) {
	t.Helper()
	inSim(t, func(t *testing.T, c *probedCluster) {
		bucket := c.fill(firstBucket)
		test(c)
		c.checkBucket(firstBucket, bucket)
	})
}

// fallBehindAtSplit disconnects a node when the leader has checked the voters for a split. Before the split follows, the
// others truncate entries that the node lacks.
func (c *probedCluster) fallBehindAtSplit(late *probedNode) {
	c.reached = func(leader *probedNode, step string) {
		if step == "cluster.split.ready" {
			c.connect(late, false)
			for range 5 {
				leader.parent().Announce(c.t.Context())
			}
			time.Sleep(time.Second) // until the others have applied these entries
			c.trim(late)
		}
	}
}

// A voter falls behind the others' snapshots just before a split, and the leader dies after it. The two remaining
// voters complete the split and serve both shards.
func TestASplitSurvivesItsLeaderWithALateVoter(t *testing.T) {
	testkit.Slow(t)
	for name, afterSplit := range map[string]func(c *probedCluster){
		"before the map has the child": func(*probedCluster) {},
		"after the map has the child":  (*probedCluster).publish,
	} {
		t.Run(name, func(t *testing.T) {
			withPairs(t, func(c *probedCluster) {
				leader, followers := c.others()
				late := followers[0]
				c.fallBehindAtSplit(late)
				c.underWrites(func() {
					splitIndex := c.begin()
					afterSplit(c)
					c.connect(leader, false)
					c.finishMoves(leader)
					if _, state := late.parent().Snapshots().Covered(); state < splitIndex {
						c.t.Error("the late voter did not skip the split: the test shows nothing")
					}
					c.revive(leader)
				})
			})
		})
	}
}

// A voter that has skipped a split keeps its vote in the child if it restarts before it has the child's state.
func TestAVoterWithoutAStateRestarts(t *testing.T) {
	testkit.Slow(t)
	withPairs(t, func(c *probedCluster) {
		leader, followers := c.others()
		late := followers[0]
		c.fallBehindAtSplit(late)
		c.underWrites(func() {
			c.begin()
			c.connect(leader, false)
			late.refused.Store(uint32(childShard))
			c.connect(late, true)
			c.caughtUp(late.set, childShard)
			time.Sleep(5 * time.Second)
			if s := late.set.Get(childShard).Status(); s.Applied != 0 || s.Term <= replica.FirstElection {
				c.t.Errorf("the voter has applied entry %d and is in term %d: the test shows nothing", s.Applied, s.Term)
			}
			if voters := late.set.Get(childShard).Voters(); len(voters) > 0 {
				c.t.Errorf("without a state, it could ask %s for their votes", voters)
			}
			c.crash(followers...)
			c.finishMoves(leader)
			c.revive(leader)
		})
	})
}

// One voter skips a split, and another one has its entry but learns late that it is committed. That one must still apply
// it. Otherwise only the leader would have the child's pairs.
func TestAMajorityAppliesASplit(t *testing.T) {
	withPairs(t, func(c *probedCluster) {
		leader, followers := c.others()
		skips, applies := followers[0], followers[1]
		skips.refused.Store(uint32(childShard)) // or it would get the child's state from the leader
		c.fallBehindAtSplit(skips)
		fallBehind := c.reached
		c.reached = func(n *probedNode, step string) {
			fallBehind(n, step)
			if n == leader && step == "cluster.birth.decided" {
				c.connect(applies, false)
			}
		}
		c.stepsHeld.Store(true)
		c.reserve(parentShard)
		_, _, err := leader.parent().Split(c.t.Context(), childShard, firstMoved)
		testkit.Must(c.t, err)
		time.Sleep(5 * time.Second) // until the leader has given up the entries that it was sending
		c.connect(skips, true)
		c.caughtUp(skips.set, childShard)
		c.leader(parentShard)
		for range 5 {
			leader.parent().Announce(c.t.Context())
		}
		c.trim(applies)
		time.Sleep(5 * time.Second) // likewise
		c.connect(applies, true)
		c.caughtUp(applies.set, childShard)
		c.connect(leader, false)
		skips.refused.Store(0)
		c.underWrites(func() {
			c.finishMoves(leader)
			c.revive(leader)
		})
	})
}

// A voter misses two splits in a row, and the shard that it had moves away. It never applies either split, and
// still votes in both children.
func TestALateVoterLosesTheParent(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, nodesim.Config{Nodes: 4}, func(t *testing.T, c *probedCluster) {
		leader, _ := c.others()
		voters := c.newestMap().Group(parentShard).Replicas
		late := c.node(voters[slices.IndexFunc(voters, func(id sharding.NodeID) bool { return id != leader.id })])
		c.connect(late, false)
		c.underWrites(func() {
			for _, s := range []sharding.Shard{parentShard, childShard} {
				c.reserve(s)
				c.finishMoves(late)
				c.move(s, late)
				c.finishMoves(late)
			}
			c.connect(leader, false)
			c.finishMoves(leader)
			c.revive(leader)
		})
	})
}

// A voter learns of a split only from the map that lets it drop the parent. It must keep its vote in the child.
func TestAChildIsOpenedBeforeItsParentIsDropped(t *testing.T) {
	inChangingGroup(t, func(t *testing.T, g *changingGroup) {
		late := g.stale
		g.connect(late, false)
		g.reserve(parentShard)
		g.finishMoves(late)
		g.move(parentShard, late)
		g.finishMoves(late)
		_, err := late.set.DropSurplus(t.Context(), g.newestMap())
		testkit.Must(t, err)
		if r := late.set.Get(childShard); r == nil || r.MustCatchUp() {
			t.Errorf("%s has no vote in the child\n%s", late.id, g.describe())
		}
	})
}

// A voter misses two splits in a row. It gets both shards from its own log, and so needs no snapshot.
func TestALateVoterBearsAGrandchild(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		const child, grandchild = childShard + 1, childShard + 2
		leader, followers := c.others()
		late := followers[0]
		c.split()
		c.cutAt("cluster.split.ready", leader, late)
		c.splitShard(parentShard)
		c.splitShard(child)
		if late.set.Get(grandchild) != nil {
			t.Error("the grandchild is open before its parent")
		}
		c.connect(late, true)
		c.caughtUp(late.set, grandchild)
	})
}

// A voter of the parent that has dropped the child has lost entries, and so returns as a joining replica.
func TestADroppedChildReturnsAsAJoiningReplica(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		back := followers[0]
		c.split()
		c.caughtUp(back.set, childShard)
		c.connect(back, false)
		testkit.Must(t, back.set.Drop(childShard))
		testkit.Must(t, back.set.OpenPlaced(c.newestMap()))
		if !back.set.Get(childShard).MustCatchUp() {
			t.Error("it votes without the entries that it has acknowledged")
		}
	})
}

// A node that replaces a lost one is no first voter of a child, and so begins there as a joining replica.
func TestAReplacementIsJoiningInAChild(t *testing.T) {
	withPairs(t, func(c *probedCluster) {
		_, followers := c.others()
		lost := followers[0]
		c.split()
		c.stepsHeld.Store(true)
		if !c.replace(lost).opened(childShard).MustCatchUp() {
			c.t.Error("the new node votes without a log")
		}
		c.finishMoves(nil)
	})
}

// A split waits until a majority has emptied its write buffers, since writes to the shard would wait for that.
func TestASplitWaitsForAMajority(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		_, _, err := leader.parent().Split(t.Context(), childShard, 0) // refused, but it confirms the voters
		if !errors.Is(err, kv.ErrInvalid) {
			t.Fatalf("a split at slot 0: %v", err)
		}
		for _, unprepared := range [][]*probedNode{followers, {leader}} {
			for _, n := range c.all() {
				n.full.Store(slices.Contains(unprepared, n))
			}
			if _, _, err := leader.parent().Split(t.Context(), childShard, firstMoved); !errors.Is(err, replica.ErrSplitWaits) {
				t.Errorf("%d voters are not prepared, and the split returns %v", len(unprepared), err)
			}
		}
	})
}
