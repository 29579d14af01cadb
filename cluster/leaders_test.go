package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// awaitLeaders waits until each node leads the given number of data shards.
func (c *testCluster) awaitLeaders(want ...int) {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, longLimit, func() string {
		got := make([]int, len(c.Nodes))
		for i, n := range c.Nodes {
			if n == nil {
				continue
			}
			for _, r := range n.replicaSet() {
				if r.Shard() != sharding.Meta && r.Leads() {
					got[i]++
				}
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Sprintf("the nodes lead %v shards, want %v", got, want)
		}
		return ""
	})
}

func TestOneNodeLeadsTheShardsOfANewCluster(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards, cfg.AutoSplit = 0, "" })
		c.startAll()
		c.awaitLeaders(2, 0, 0)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		w := write(t, b)
		c.Halt(0)
		c.awaitLeaders(0, 2, 0)
		c.Start(0)
		c.awaitLeaders(2, 0, 0)
		c.hasShards(2)
		w.end(t, b)
	})
}

func TestLeadersGatherInTheOldestFormat(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.Configs[2].ClusterVersion = codec.OldestVersion
		c.startAll()
		testkit.Eventually(t, func() string { return c.versions(codec.OldestVersion) })
		c.awaitLeaders(6, 0, 0)
	})
}
