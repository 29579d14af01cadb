package nodesim

import (
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/host/uptime"
)

// clocks are the wall clock and the uptime of a machine. Virtual time is its monotonic clock.
type clocks struct {
	booted    atomic.Pointer[boot]
	wallError atomic.Int64 // nanoseconds by which the wall clock is ahead
	slept     atomic.Int64 // nanoseconds of all sleeps
}

// boot is replaced, never edited.
type boot struct {
	number uint64
	at     time.Time // by trueTime
}

func (c *clocks) trueTime() time.Time { return time.Now().Add(time.Duration(c.slept.Load())) }

func (c *clocks) reboot() {
	next := &boot{number: 1, at: c.trueTime()}
	if last := c.booted.Load(); last != nil {
		next.number += last.number
	}
	c.booted.Store(next)
}

// Uptime implements simhost.Clocks.
func (c *clocks) Uptime() uptime.Clock {
	b := c.booted.Load()
	return uptime.Clock{Boot: b.number, Now: func() time.Duration { return c.trueTime().Sub(b.at) }}
}

// Wall implements simhost.Clocks.
func (c *clocks) Wall() time.Time { return c.trueTime().Add(time.Duration(c.wallError.Load())) }

// SetClock sets how far the wall clock is ahead, as the node's replicas see it.
func (n *Node) SetClock(ahead time.Duration) {
	n.c.noteFault("the clock of %s is ahead by %v", n, ahead)
	n.clocks.wallError.Store(int64(ahead))
}

// Reboot is Kill, after which the machine's uptime starts again.
func (n *Node) Reboot() {
	n.Kill()
	n.c.noteFault("%s reboots", n)
	n.clocks.reboot()
}

// Suspend lets all machines sleep. That takes no virtual time, because their monotonic clocks stand still.
func (c *Cluster) Suspend(d time.Duration) {
	c.noteFault("all machines sleep for %v", d)
	c.freezing.Lock()
	defer c.freezing.Unlock()
	synctest.Wait() // no node may see a peer's clock before its own has advanced
	for _, n := range c.Nodes() {
		n.clocks.slept.Add(int64(d))
	}
}
