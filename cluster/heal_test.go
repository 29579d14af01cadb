package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// awaitConditionEverywhere waits until all running nodes know a node's condition.
func (c *testCluster) awaitConditionEverywhere(id sharding.NodeID, want health.Condition) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for _, n := range c.Nodes {
			if n == nil {
				continue
			}
			if got := n.briefStatus().Health.Condition(id); got != want {
				return fmt.Sprintf("%s says that %s is %s, want %s", n.Name(), id, got, want)
			}
		}
		return ""
	})
}

// A node of the meta group dies. Once its replicas are rebuilt, the cluster survives a second failure.
func TestTheReplicasOfALostNodeAreRebuilt(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 4, func(_ int, cfg *Config) {
			cfg.Shards, cfg.AutoSplit = 2, "off"
			cfg.HealAfter = time.Second
		})
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		pairs := somePairs(100, "before")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		c.Stop(0)
		c.awaitConditionEverywhere("n1", health.Lost)
		testkit.EventuallyWithin(t, longLimit, func() string {
			m := c.Nodes[1].currentMap()
			for s := range sharding.Shard(len(m.Groups) + 1) {
				g := m.Group(s)
				if missing := c.asMapped(m, g); missing != "" || g.Holds("n1") {
					return fmt.Sprintf("%+v: %s", *g, missing)
				}
			}
			return ""
		})
		c.Stop(1)
		expect(t, "with two of four nodes", b, pairs)
		pairs = somePairs(100, "after")
		testkit.Must(t, b.SetMany(t.Context(), pairs))

		c.Start(1)
		c.Start(0)
		if m := c.placed("n1", "n2", "n3", "n4"); !m.HoldsAny("n1") {
			t.Error("n1 has returned, but has no replicas")
		}
		expect(t, "through the node that returned", c.through(0, "files"), pairs)
	})
}

func TestADrainLastsUntilItIsUndone(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) {
			cfg.Shards, cfg.AutoSplit = 1, "off"
			cfg.KeepSlowNodes = true
		})
		c.startAll()
		cl := c.Client(c.ClientConfig())
		expectResult := func(call func(context.Context, string) error, name string, want error) {
			t.Helper()
			testkit.Eventually(t, func() string {
				if err := call(t.Context(), name); !errors.Is(err, want) {
					return fmt.Sprintf("%s: got %v, want %v", name, err, want)
				}
				return ""
			})
		}
		expectResult(cl.DrainNode, "n1", nil)
		c.awaitRecent(0, "node drain", "n1")
		c.StopAll()
		c.startAll()
		c.awaitConditionEverywhere("n1", health.Drained)
		expectResult(cl.DrainNode, "n1", nil)
		expectResult(cl.DrainNode, "n2", kv.ErrInvalid)
		expectResult(cl.UndrainNode, "n9", kv.ErrInvalid)
		expectResult(cl.UndrainNode, "n1", nil)
		c.awaitConditionEverywhere("n1", health.Healthy)
	})
}
