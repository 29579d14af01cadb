package replica_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// writeMiB writes values that cannot be compressed to the first shard.
func (c *probedCluster) writeMiB(mib int) {
	c.t.Helper()
	value, random := make([]byte, 128<<10), rand.NewChaCha8([32]byte{})
	for i := range 8 * mib {
		_, _ = random.Read(value)
		command := codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: fmt.Sprint(i), Value: value}})
		if r := c.propose(parentShard, command); r.Outcome != kv.OutcomeApplied {
			c.t.Fatalf("write %d: %+v", i, r)
		}
	}
}

// interruptedTransfer leaves a follower 6 MiB behind, with connections that break after 2 MiB. It returns once
// the follower has a part of the snapshot.
func (c *probedCluster) interruptedTransfer() (leader, late *probedNode) {
	leader, followers := c.others()
	late = followers[0]
	c.connect(late, false)
	c.writeMiB(6)
	c.trim(late)
	c.bulkBytes.Store(2 << 20)
	c.connect(late, true)
	c.eventually(func() string {
		if late.parent().Status().Received == 0 {
			return "nothing of the snapshot has arrived"
		}
		return ""
	})
	return leader, late
}

// No connection carries the whole snapshot, and the follower loses power in between.
func TestASnapshotArrivesInParts(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, late := c.interruptedTransfer()
		c.crash(late)
		follower := c.node(late.id).parent()
		if follower.Status().Received == 0 {
			t.Error("the follower has lost what it had received")
		}
		c.writeMiB(1)
		time.Sleep(2 * time.Minute)
		want, err := leader.parent().Machine().Hash(t.Context())
		testkit.Must(t, err)
		if got, err := follower.Machine().Hash(t.Context()); err != nil || got != want {
			t.Errorf("the follower has %+v, %v, want %+v\n%s", got, err, want, c.describe())
		}
		if leader.parent().Snapshots().Sending() {
			t.Error("the leader still keeps a stream for the follower")
		}
	})
}

// A transfer may have to wait long for its turn.
func TestAnInterruptedTransferWaitsWhileTheFollowerAnswers(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, late := c.interruptedTransfer()
		c.bulkBytes.Store(1)
		time.Sleep(time.Minute)
		follower := late.set.Get(parentShard)
		before := follower.Status().Received
		time.Sleep(fsm.KeepInterrupted)
		if before == 0 || follower.Status().Received != before {
			t.Errorf("the follower had %d bytes, and now has %d", before, follower.Status().Received)
		}
	})
}

func TestAnInterruptedTransferWaitsForAnAbsentFollower(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, late := c.interruptedTransfer()
		c.connect(late, false)
		time.Sleep(fsm.KeepInterrupted - time.Minute)
		if !leader.parent().SendsSnapshot() {
			t.Error("the leader has given up the transfer")
		}
	})
}

func TestAnInterruptedTransferEndsOnceAnotherLeaderHasSentTheShard(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		sender, late := c.interruptedTransfer()
		c.connect(late, false)
		testkit.Must(t, sender.parent().HandOver(t.Context(), ""))
		time.Sleep(time.Minute)
		if sender.parent().Leads() || !sender.parent().SendsSnapshot() {
			t.Fatalf("want a former leader that keeps a stream\n%s", c.describe())
		}
		c.connect(late, true)
		time.Sleep(2 * time.Minute)
		if sender.parent().SendsSnapshot() {
			t.Errorf("the former leader still keeps its stream\n%s", c.describe())
		}
	})
}

// The log is kept for an interrupted transfer, but never in the journal.
func TestAnInterruptedTransferHoldsNoJournal(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, late := c.interruptedTransfer()
		c.connect(late, false)
		time.Sleep(time.Minute)
		for range 3 { // the same keys each time
			c.writeMiB(10)
			testkit.Must(t, leader.set.SnapshotAll(t.Context()))
			if log := leader.set.Config().Logs.Stats(); log.Live>>20 > 2 || log.Kept>>20 < 8 || log.Kept>>20 > 20 {
				t.Errorf("the journal keeps %d MiB and the kept log %d, want at most 2, and 8 to 20", log.Live>>20, log.Kept>>20)
			}
		}
	})
}

// The leader's copy breaks off, and the repair goes on to a source that takes long.
func TestALeaderDoesNotWaitForARepairThatHasChangedItsSource(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		damaged := followers[0]
		c.writeMiB(6)
		c.rot(damaged.id)
		c.notice(damaged.id)
		c.bulkBytes.Store(2 << 20)
		followers[1].copiesHang.Store(true)
		c.repairing(func() { time.Sleep(time.Minute) })
		if !leader.parent().Snapshots().Sending() {
			t.Fatal("the leader has no interrupted copy: the test shows nothing")
		}
		if leader.parent().SendsSnapshot() {
			t.Error("a move of the leadership would wait for a copy that nobody asks for")
		}
		c.connect(damaged, false)
		time.Sleep(15 * time.Second)
		if !leader.parent().SendsSnapshot() {
			t.Error("the leader does not wait for a receiver that cannot ask")
		}
	})
}
