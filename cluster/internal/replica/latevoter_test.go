package replica

import (
	"errors"
	"testing"
	"time"
)

func TestASplitWaitsForEachAbsentVoter(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		leader, followers := c.others()
		for _, absent := range followers {
			c.connect(absent, false)
			if _, _, err := leader.set.Get(parentShard).Split(t.Context(), childShard, firstMoved); !errors.Is(err, errSplitWaits) {
				t.Errorf("%s has just gone, and the split returns %v", absent.self.ID, err)
			}
			c.connect(absent, true)
			time.Sleep(absentVoter + time.Minute)
		}
	})
}

// A voter misses two splits in a row. It gets both shards from its own log, and so can vote in them at once.
func TestALateVoterBearsAGrandchild(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		const child, grandchild = childShard + 1, childShard + 2
		leader, followers := c.others()
		late := followers[0]
		c.split()
		c.cutAt("cluster.split.ready", leader, late)
		c.splitShard(parentShard)
		for range 4 { // the split goes ahead without the late voter after absentVoter
			if _, _, err := c.leader(child).Split(t.Context(), grandchild, c.m.Load().Group(child).Range.Middle()); err == nil {
				break
			}
			time.Sleep(absentVoter / 2)
		}
		c.splitShard(child)
		if late.set.Get(grandchild) != nil {
			t.Error("the grandchild is open before its parent")
		}
		c.connect(late, true)
		c.caughtUp(late.set, grandchild)
	})
}

// A split waits for a voter that is behind another voter's snapshot, although the leader still has the entries. If
// the leader failed after the split, its successor could send that voter neither entries nor a snapshot.
func TestASplitWaitsForAVoterBehindASnapshot(t *testing.T) {
	inSim(t, func(t *testing.T, c *simCluster) {
		leader, followers := c.others()
		trimmed, late := followers[0], followers[1]
		c.connect(late, false)
		for range 5 {
			leader.replica().Announce(t.Context())
		}
		time.Sleep(time.Second)
		must(t, trimmed.replica().Snapshot(t.Context(), 0))
		covered, _ := trimmed.replica().snapshots.Covered()
		c.reached = func(_ *simNode, step string) {
			if has := late.replica().Status().Last; step == "cluster.split.ready" && has < covered {
				t.Errorf("the shard splits while a voter has %d of the %d entries in another one's snapshot", has, covered)
			}
		}
		c.connect(late, true) // it answers calls at once, but Raft resends entries only after a timeout
		c.split()
	})
}
