package replica_test

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

// A key is written right after an outage, and its leader fails before the follower learns of any commit. The follower
// must not count the outage twice.
func TestOutageDoesNotShortenLaterKeys(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.delay(simLatency)
		first, others := c.others()
		time.Sleep(time.Second)
		c.connect(first, false)
		c.connect(others[0], false)
		time.Sleep(10 * time.Second)
		c.connect(others[0], true)
		second, l := c.elected(parentShard), &locks{c: c}
		l.take(second)
		if len(l.taken) == 0 {
			t.Fatal("the lock was not taken")
		}
		c.connect(c.node(second.Leader()), false)
		c.connect(first, true)
		c.leader(parentShard)
		c.propose(parentShard, codec.AppendSweep(nil, 1))
		l.check()
	})
}

// The time in which a shard had a leader but no commands counts after a failover, even if its configuration has changed.
func TestIdleTimeSurvivesAFailover(t *testing.T) {
	testkit.Slow(t)
	inChangingGroup(t, func(t *testing.T, g *changingGroup) {
		const idle = 10 * time.Second
		before := g.first.parent().Now()
		time.Sleep(idle)
		leader := g.first.parent().Raft()
		testkit.Must(t, leader.RemoveServer(g.added.server(), 0, 0).Error()) // an entry that changes nothing
		time.Sleep(time.Second)
		g.connect(g.first, false)
		if passed := time.Duration(g.leader(parentShard).Now()-before) * time.Millisecond; passed < idle {
			t.Errorf("the shard's time has advanced by %v, want at least %v", passed, idle)
		}
	})
}
