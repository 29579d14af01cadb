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
