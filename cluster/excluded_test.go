package cluster

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// Leaders return only in a calm cluster. Parallel tests would stall this process long enough to cause elections.
func TestADrainedNodeOnlyVotes(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = 6 })
		c.startAll()
		out := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.self.Name == n.currentMap().Meta.Replicas[0] })
		second, third := (out+1)%3, (out+2)%3
		drained := c.Nodes[out]
		testkit.Await(t, "the node leads its groups", func() bool { return drained.leads() == 7 })
		admin := c.Client(c.ClientConfig())
		buckets := []*client.Bucket{bucket(t, admin, "files")}
		cfg := c.ClientConfig(out, out, out, second) // most clients begin with the drained node
		cfg.Through = true
		for range 3 {
			b, err := c.Client(cfg).Bucket(t.Context(), "files")
			testkit.Must(t, err)
			buckets = append(buckets, b)
		}
		pairs := somePairs(50, "a")
		use := func() {
			for _, b := range buckets {
				testkit.Must(t, b.SetMany(t.Context(), pairs))
				expect(t, "a client", b, pairs)
			}
		}

		testkit.Must(t, admin.DrainNode(t.Context(), drained.Name()))
		testkit.Await(t, "the next node has its leaderships", func() bool { return c.Nodes[second].leads() == 7 })
		only := &testCluster{Cluster: &testcluster.Cluster[Config, *Node]{Nodes: []*Node{drained}}}
		testkit.Await(t, "no call reaches it for a whole rotation of the reads", func() bool {
			before := only.sum(t, "manykv_request_duration_seconds")
			for began := time.Now(); time.Since(began) < time.Second; time.Sleep(50 * time.Millisecond) {
				use()
			}
			return only.sum(t, "manykv_request_duration_seconds") == before
		})
		for _, n := range c.Nodes {
			n.ShareRedisAddr(n.Name)
		}
		testkit.Await(t, "Sentinel names only the other healthy node", func() bool {
			return slices.Equal(c.Nodes[second].RedisAddrs(t.Context()), []string{c.Nodes[third].Name()})
		})

		c.Stop(second)
		testkit.Await(t, "its votes elect the healthy node", func() bool { return c.Nodes[third].leads() == 7 })
		use()
		testkit.Must(t, admin.UndrainNode(t.Context(), drained.Name()))
		testkit.Await(t, "it has its leaderships again", func() bool { return drained.leads() == 7 })
	})
}

func TestFollowersDeposeASlowLeaderThatDoesNotKnow(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.awaitLeaders(6, 0, 0)
		slow := c.Nodes[0]
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		view := health.View{Version: math.MaxUint64}.With(slow.self.Name, health.Node{Slow: health.Slowness{Cause: health.Network}})
		slow.coord.UseHealth(health.View{Version: view.Version})
		for _, n := range c.Nodes[1:] {
			n.coord.UseHealth(view)
		}
		round := 0
		testkit.Await(t, "the others lead all groups", func() bool {
			round++
			pairs := somePairs(50, fmt.Sprint(round))
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			expect(t, "a client whose reads renew leases", b.Reading(kv.Lease), pairs)
			return slow.leads() == 0
		})
	})
}
