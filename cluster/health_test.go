package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// ready waits until a node is ready.
func (c *testCluster) ready(i int) {
	c.t.Helper()
	testcluster.AwaitReady(c.t, c.Nodes[i])
}

// serves waits until a node's status says that it serves.
func (c *testCluster) serves(i int) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		if s := c.Nodes[i].Status(); s.State != "serving" || s.Reason != "" {
			return fmt.Sprintf("%s is %s: %s", s.Node, s.State, s.Reason)
		}
		return ""
	})
}

// seesAll waits until gossip has told a node that all others are alive, and which map they have.
func (c *testCluster) seesAll(i int) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for j, other := range c.Nodes {
			if epoch, alive := c.Nodes[i].gossip.MapEpoch(other.self.Name); j != i && (!alive || epoch == 0) {
				return fmt.Sprintf("n%d does not see %s in gossip", i+1, other.self.Name)
			}
		}
		return ""
	})
}

// readiness calls Ready with a timeout, like a probe. After a timeout, the error says what is
// missing.
func (c *testCluster) readiness(i int, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	return c.Nodes[i].Ready(ctx)
}

// A rolling restart continues with the next node when the previous one is ready.
func TestANodeIsReadyOnceItHasCaughtUp(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		for i := range c.Nodes {
			c.ready(i)
		}
		// A ready node stays ready if one shard has no leader, since it serves the others.
		const shard = 1
		for _, n := range c.Nodes[:2] {
			testkit.Must(t, n.replica(shard).Close())
		}
		testkit.Eventually(t, func() string {
			if leader := c.Nodes[2].replica(shard).Leader(); leader != "" {
				return string(leader) + " still leads"
			}
			return ""
		})
		c.ready(2)
		// While a node that has just started is not ready, orchestrators must not stop another one.
		c.Stop(2)
		c.Start(2)
		testkit.Eventually(t, func() string {
			if err := c.readiness(2, 2*time.Second); err == nil || !strings.Contains(err.Error(), "shard 1 has not caught up since the start: no leader has reached it") {
				return "the error does not say what is missing"
			}
			return ""
		})
		for _, n := range c.Nodes[:2] {
			testkit.Must(t, n.replica(shard).Open())
		}
		c.ready(2)

		// If all nodes restart at once, with new addresses, none waits for another to become ready.
		c.StopAll()
		for i := range c.Nodes {
			c.Configs[i].Listen = testcluster.FreeAddr(t)
			c.Configs[i].Join = []string{c.Configs[0].Listen} // n1 cannot find the others by itself
		}
		for i := range c.Nodes {
			c.Start(i)
		}
		for i := range c.Nodes {
			c.seesAll(i)
			c.ready(i)
			if time.Since(c.Nodes[i].began) >= addressWait {
				continue
			}
			for _, n := range c.Nodes { // until then, a node is ready only if those that it sees have its new address
				if node, _ := n.currentMap().Node(c.Nodes[i].self.Name); node.Addr != c.Configs[i].Listen {
					t.Errorf("%s has %s at %s, want %s", n.self.Name, node.ID, node.Addr, c.Configs[i].Listen)
				}
			}
		}
	})
}
