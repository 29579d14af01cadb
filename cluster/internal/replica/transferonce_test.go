package replica_test

import (
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/sharding"
)

const transferredMiB = 6

// slowTransfers has journals that only the script truncates.
var slowTransfers = nodesim.Config{Prepare: func(n *nodesim.Node) {
	n.Config.TransferRateBytes = cluster.MinTransferRateBytes
	n.Config.JournalBytes = 2 * cluster.MinJournalBytes
}}

// snapshotMiB returns how much all nodes have sent in snapshots, apart from those in progress.
func (c *probedCluster) snapshotMiB() (mib float64) {
	for _, n := range c.all() {
		mib += float64(n.set.Net.Stats().SnapshotBytesSent) / (1 << 20)
	}
	return mib
}

// awaitTransfer reconnects a follower, and returns when a snapshot has begun to arrive.
func (c *probedCluster) awaitTransfer(late *probedNode) {
	c.connect(late, true)
	c.eventually(func() string {
		if late.set.Net.Stats().SnapshotBytesReceived < 1<<20 {
			return "the snapshot has not begun to arrive"
		}
		return ""
	})
}

// awaitState waits until a follower has the state of the leader.
func (c *probedCluster) awaitState(late *probedNode) {
	c.eventually(func() string {
		want, err := c.leader(parentShard).Machine().Hash(c.t.Context())
		testkit.Must(c.t, err)
		if got, _ := late.parent().Machine().Hash(c.t.Context()); got != want {
			return "the follower has another state"
		}
		return ""
	})
}

// The next leader's log begins after the sender's snapshot, and its own snapshot is newer than the state that is sent.
func TestTheNextLeaderContinuesFromATransferredState(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, slowTransfers, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		late, next := followers[0], followers[1]
		c.connect(late, false)
		c.writeMiB(transferredMiB)
		c.trim(late)
		for range 3 {
			testkit.Must(t, leader.parent().CommitEntry(t.Context()))
		}
		time.Sleep(time.Second) // until the follower has applied them
		testkit.Must(t, next.parent().Truncate(t.Context(), 0))
		c.awaitTransfer(late)
		c.writeMiB(1)
		time.Sleep(time.Second)
		testkit.Must(t, next.parent().Truncate(t.Context(), 2<<20))
		testkit.Must(t, leader.parent().HandOver(t.Context(), next.parent().Server()))
		if late.set.Net.Stats().SnapshotsReceived != 0 {
			t.Fatal("the transfer has ended too early: the test shows nothing")
		}
		time.Sleep(time.Minute)
		c.awaitState(late)
		if got := c.snapshotMiB(); got > transferredMiB+0.1 {
			t.Errorf("%.1f MiB were sent for a shard of %d", got, transferredMiB)
		}
	})
}

func TestATransferResumesAfterANewerSnapshot(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, slowTransfers, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		late := followers[0]
		c.connect(late, false)
		c.writeMiB(transferredMiB)
		c.trim(late)
		c.bulkBytes.Store(4 << 20)
		c.awaitTransfer(late)
		c.bulkBytes.Store(1) // for the following attempts
		time.Sleep(10 * time.Second)
		c.writeMiB(1)
		testkit.Must(t, leader.parent().Truncate(t.Context(), 2<<20))
		before := c.snapshotMiB()
		c.bulkBytes.Store(0)
		time.Sleep(time.Minute)
		c.awaitState(late)
		if rest := c.snapshotMiB() - before; rest == 0 || rest > transferredMiB-1 {
			t.Errorf("%.1f MiB were sent after the interruption, want only the rest of %d", rest, transferredMiB)
		}
	})
}

func TestALeaderIsRemovedAfterItsTransfer(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, slowTransfers, func(t *testing.T, c *probedCluster) {
		leader, _ := c.others()
		late := c.node(c.newestMap().Group(parentShard).Replicas[2]) // the other follower is the first choice of successor
		c.connect(late, false)
		c.writeMiB(transferredMiB)
		c.trim(late)
		c.awaitTransfer(late)
		if !c.decide(catalogue.AppendMove(nil, c.newestMap().Epoch, sharding.Move{Shard: parentShard, Removing: leader.id})) {
			t.Fatal("the move has not begun")
		}
		c.eventually(func() string {
			if leader.leads(parentShard) != nil {
				return "the leader has not handed over"
			}
			return ""
		})
		if late.set.Net.Stats().SnapshotsReceived == 0 {
			t.Error("the leader has handed over during its transfer")
		}
	})
}
