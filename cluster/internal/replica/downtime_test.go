package replica_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const (
	downtime = 10 * time.Minute
	// maxLostTime is the margin of a saved epoch, and a few round trips.
	maxLostTime = 150 * time.Millisecond
	day         = 24 * time.Hour
)

// stopwatch compares the time of a shard with real time.
type stopwatch struct {
	c     *probedCluster
	began time.Time
	base  uint64
	shard sharding.Shard
}

func (c *probedCluster) startStopwatch() stopwatch {
	base := c.leader(parentShard).Now()
	return stopwatch{c, time.Now(), base, parentShard}
}

// expectLost checks how much of the time since the start the shard's next entry does not count.
func (s stopwatch) expectLost(atMost time.Duration) {
	s.c.t.Helper()
	leader := s.c.leader(s.shard)
	s.c.propose(s.shard, codec.AppendSweep(nil, 1))
	counted := time.Duration(leader.Machine().Time()-s.base) * time.Millisecond
	if lost := time.Since(s.began) - counted; lost < -time.Millisecond || lost > atMost {
		s.c.t.Errorf("the shard has counted %v of %v, want all but at most %v, and no more", counted, time.Since(s.began), atMost)
	}
}

// outage reboots all machines, and starts some of the nodes after the downtime.
func (c *probedCluster) outage(meanwhile func(), returning ...*probedNode) {
	for _, n := range c.all() {
		n.kill()
		n.host.Reboot()
	}
	time.Sleep(downtime)
	meanwhile()
	c.crash(returning...)
}

func TestDowntimeCounts(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		time.Sleep(2 * time.Second)
		watch := c.startStopwatch()
		c.outage(func() {}, c.all()...)
		watch.expectLost(maxLostTime)
		c.outage(func() {}, c.all()[1:]...) // at once, so the new term's epoch must have been written already
		watch.expectLost(2 * maxLostTime)
	})
}

// A node that runs alone must keep the epoch, although it cannot use it yet.
func TestDowntimeCountsAfterALoneStart(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		time.Sleep(2 * time.Second)
		watch := c.startStopwatch()
		for _, n := range c.all() {
			c.outage(func() {}, n)
			time.Sleep(5 * time.Second)
		}
		c.outage(func() {}, c.all()...)
		watch.expectLost(maxLostTime)
	})
}

func TestTimeWithoutAQuorumCountsWithoutWallClocks(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		watch := c.startStopwatch()
		for _, n := range c.all() {
			c.connect(n, false)
			n.host.SetClock(day)
		}
		time.Sleep(time.Minute)
		for _, n := range c.all() {
			c.connect(n, true)
		}
		watch.expectLost(maxLostTime)
	})
}

func TestOneWrongClockIsOutvoted(t *testing.T) {
	testkit.Slow(t)
	for wrong := range 3 {
		for _, errs := range [][2]time.Duration{{0, day}, {0, -day}, {day, 0}, {-day, 0}, {-day, day}, {day, day}} {
			t.Run(fmt.Sprintf("node %d, %v before and %v after", wrong, errs[0], errs[1]), func(t *testing.T) {
				inSim(t, func(t *testing.T, c *probedCluster) {
					host := c.all()[wrong].host
					host.SetClock(errs[0])
					time.Sleep(3 * time.Second)
					watch := c.startStopwatch()
					c.outage(func() { host.SetClock(errs[1]) }, c.all()...)
					watch.expectLost(maxLostTime)
				})
			})
		}
	}
}

func TestTwoClocksThatDisagreeExpireNothingEarly(t *testing.T) {
	for ahead, lost := range map[time.Duration]time.Duration{day: maxLostTime, -day: downtime + simWaitLimit} {
		for wrong := range 2 {
			t.Run(fmt.Sprint("node ", wrong, " by ", ahead), func(t *testing.T) {
				inSim(t, func(t *testing.T, c *probedCluster) {
					time.Sleep(2 * time.Second)
					watch := c.startStopwatch()
					c.outage(func() { c.all()[wrong].host.SetClock(ahead) }, c.all()[:2]...)
					watch.expectLost(lost)
				})
			})
		}
	}
}

// An outage could not be counted. The epoch of a node that has missed this is too early for the keys that were written since.
func TestAnEpochOfAnEarlierTermIsNotUsed(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		time.Sleep(2 * time.Second)
		nodes := c.all()
		c.outage(func() { nodes[0].host.SetClock(-day) }, nodes[:2]...)
		watch := c.startStopwatch()
		watch.expectLost(maxLostTime)
		c.outage(func() { nodes[0].host.SetClock(day) }, nodes[0], nodes[2])
		watch.expectLost(maxLostTime)
	})
}

// All nodes die before the child of a split has had a leader, and so an epoch of its own.
func TestAChildCountsTheDowntimeOfItsParent(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		time.Sleep(2 * time.Second)
		watch := c.startStopwatch()
		var once sync.Once
		applied, restarted := make(chan bool), make(chan bool)
		c.reached = func(_ *probedNode, step string) {
			if step == "cluster.birth.applied" {
				once.Do(func() { close(applied) })
				<-restarted
			}
		}
		c.reserve(parentShard)
		<-applied
		c.outage(func() { close(restarted) }, c.all()...)
		c.leader(childShard)
		watch.shard = childShard
		watch.expectLost(maxLostTime)
	})
}

// setClocks makes all wall clocks wrong in the same way, as on one host or with one time server.
func (c *probedCluster) setClocks(ahead time.Duration) {
	for _, n := range c.all() {
		n.host.SetClock(ahead)
	}
}

// restart kills all nodes, and starts them again after the downtime, in the same boot.
func (c *probedCluster) restart(meanwhile func()) {
	for _, n := range c.all() {
		n.kill()
	}
	time.Sleep(downtime)
	meanwhile()
	c.crash(c.all()...)
}

func TestRestartsNeedNoWallClock(t *testing.T) {
	for _, errs := range [][2]time.Duration{{-day, 0}, {0, day}, {day, -day}} {
		t.Run(fmt.Sprintf("%v before and %v after", errs[0], errs[1]), func(t *testing.T) {
			inSim(t, func(t *testing.T, c *probedCluster) {
				c.setClocks(errs[0])
				time.Sleep(3 * time.Second)
				watch := c.startStopwatch()
				c.restart(func() { c.setClocks(errs[1]) })
				watch.expectLost(maxLostTime)
			})
		})
	}
}

func TestSleepCounts(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		watch := c.startStopwatch()
		c.sim.Suspend(8 * time.Hour)
		watch.began = watch.began.Add(-8 * time.Hour)
		watch.expectLost(maxLostTime)

		time.Sleep(2 * time.Second)
		c.outage(func() {}, c.all()...)
		watch.expectLost(2 * maxLostTime)
	})
}

func TestARebootIgnoresABriefStep(t *testing.T) {
	testkit.Slow(t)
	const stable = 3*time.Minute + 5*time.Second
	for name, before := range map[string]func(c *probedCluster){
		"behind in a new cluster": func(c *probedCluster) { c.setClocks(-day) },
		"ahead and back in a new cluster": func(c *probedCluster) {
			c.restart(func() { c.setClocks(day) })
			time.Sleep(5 * time.Second)
			c.crash(c.all()...)
			c.setClocks(0)
		},
		"ahead after stable clocks and a restart": func(c *probedCluster) {
			time.Sleep(stable)
			c.setClocks(day)
			c.crash(c.all()...)
		},
		"behind after a lasting correction": func(c *probedCluster) {
			c.setClocks(day)
			time.Sleep(3 * time.Second)
			c.setClocks(0)
			time.Sleep(stable)
			c.setClocks(-day)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSim(t, func(t *testing.T, c *probedCluster) {
				time.Sleep(2 * time.Second)
				before(c)
				c.leader(parentShard)
				time.Sleep(3 * time.Second)
				watch := c.startStopwatch()
				c.outage(func() { c.setClocks(0) }, c.all()...)
				watch.expectLost(maxLostTime)
			})
		})
	}
}

// The clocks are behind during the whole of a short boot. So neither outage is known, and neither may count.
func TestABootWithClocksBehindExpiresNothingEarly(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		time.Sleep(2 * time.Second)
		c.outage(func() { c.setClocks(-day) }, c.all()...)
		c.leader(parentShard)
		time.Sleep(3 * time.Second)

		watch := c.startStopwatch()
		c.outage(func() { c.setClocks(0) }, c.all()...)
		watch.expectLost(downtime + simWaitLimit)
	})
}
