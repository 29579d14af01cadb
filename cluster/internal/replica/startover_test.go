package replica_test

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReplicaStartsOverOnlyIfAMajorityHasItsEntries(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		followers := slices.DeleteFunc(c.all(), func(n *probedNode) bool { return n.leads(parentShard) != nil })
		full, late := followers[0], followers[1]
		startOver := func() bool {
			time.Sleep(simWaitLimit)
			replaceable := full.set.Replaceable(t.Context(), parentShard)
			done, err := full.set.StartOver(t.Context(), parentShard)
			testkit.Must(t, err)
			if replaceable != done {
				t.Errorf("Replaceable returned %v, but StartOver %v", replaceable, done)
			}
			return done
		}
		late.full.Store(true) // it answers, but takes no entries
		c.writeMiB(1)
		if startOver() {
			t.Fatal("acknowledged writes are left on one disk of three")
		}
		late.full.Store(false)
		full.full.Store(true)
		if !startOver() {
			t.Fatalf("the replica has not started over\n%s", c.describe())
		}
		if r := full.set.Get(parentShard); !r.MustCatchUp() || r.Machine().Position().Index != 0 {
			t.Fatalf("the replica should be empty, and have no vote\n%s", c.describe())
		}
		full.full.Store(false)
		c.underWrites(func() {}) // checks that all replicas are equal, and that none is joining
	})
}

func TestARefusedSnapshotHoldsNoTables(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		followers[0].full.Store(true)
		c.writeMiB(6)
		c.trim(followers[0])
		time.Sleep(time.Minute)
		if followers[0].set.Net.Stats().SnapshotsRefused == 0 {
			t.Fatal("no snapshot was refused: the test shows nothing")
		}
		if leader.parent().Snapshots().Sending() {
			t.Error("the leader keeps a stream for the follower")
		}
	})
}
