package replica_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/nodesim"
)

// whileTrailing runs a test while entries are committed, and a node acknowledges them 1.5 s late. It answers
// other requests at once.
func (c *probedCluster) whileTrailing(slow *probedNode, test func()) {
	slow.answerDelay.Store(int64(1500 * time.Millisecond))
	ctx, cancel := context.WithCancel(c.t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	leader := c.leader(parentShard)
	writer.Go(func() {
		for wait.For(ctx, 100*time.Millisecond) {
			leader.Announce(ctx)
		}
	})
	time.Sleep(10 * time.Second)
	test()
}

// finishesAfterAMinute checks that a move or split waits at first, but not forever.
func (c *probedCluster) finishesAfterAMinute(done func() bool) {
	c.t.Helper()
	time.Sleep(45 * time.Second)
	if done() {
		c.t.Fatalf("nothing has waited for the lagging follower\n%s", c.describe())
	}
	time.Sleep(45 * time.Second)
	if !done() {
		c.t.Fatalf("the wait for the lagging follower does not end\n%s", c.describe())
	}
}

func TestAMoveWaitsAMinuteForASlowReceiver(t *testing.T) {
	testkit.Slow(t)
	inSimWith(t, nodesim.Config{Nodes: 4}, func(_ *testing.T, c *probedCluster) {
		receiver := c.spare(parentShard)
		c.whileTrailing(receiver, func() {
			c.move(parentShard, c.node(c.newestMap().Group(parentShard).Replicas[2]))
			c.finishesAfterAMinute(func() bool { return c.newestMap().Group(parentShard).Adding == "" })
		})
	})
}

func TestASplitWaitsAMinuteForASlowVoter(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(_ *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.whileTrailing(followers[0], func() {
			c.reserve(parentShard)
			c.finishesAfterAMinute(func() bool { return c.newestMap().Group(childShard) != nil })
		})
	})
}
