package cluster

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// With every kind of read, each node serves exactly the keys of the shards that it leads.
func TestLeaderReads(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), startCluster(t, 4) // three nodes would have one leader
		buckets := levelClients(t, c, kv.Leader)
		pairs := somePairs(60, "value")
		testkit.Must(t, buckets["client"].SetMany(ctx, pairs))
		keys := keysOf(pairs)
		_, id := buckets["client"].ID()
		keysLed := func(n *Node) (led int) {
			for _, key := range keys {
				if r := n.replica(n.currentMap().ShardOfKey(id, key)); r != nil && r.Leads() {
					led++
				}
			}
			return led
		}
		keysServed := func() (served [4]int) {
			for i := range served {
				one := &testCluster{Cluster: &testcluster.Cluster[Config, *Node]{Nodes: c.Nodes[i : i+1]}}
				served[i] = int(one.sum(t, "manykv_request_keys_total"))
			}
			return served
		}
		for _, read := range []struct {
			name  string
			times int // how often it reads each key
			do    func(b *client.Bucket) error
		}{
			{"GetMany", 1, func(b *client.Bucket) error { return second(b.GetMany(ctx, keys)) }},
			{"ExistsMany", 1, func(b *client.Bucket) error { return second(b.ExistsMany(ctx, keys)) }},
			{"Items", 1, func(b *client.Bucket) error { return second(b.Items(ctx, keys)) }},
			{"ListKeys", 1, func(b *client.Bucket) error {
				_, _, err := b.ListKeys(ctx, 0)
				return err
			}},
			{"Pairs", 2, func(b *client.Bucket) error {
				for _, err := range b.Pairs(ctx, "key-") {
					if err != nil {
						return err
					}
				}
				return nil
			}},
			{"Watch", 2, func(b *client.Bucket) error {
				for e, err := range b.Watch(ctx, client.WatchOptions{Prefix: "key-", Present: true}) {
					if err != nil || e.Kind == kv.EventReady {
						return err
					}
				}
				return nil
			}},
		} {
			for name, b := range buckets {
				testkit.Eventually(t, func() string { // an election or a resent request spoils the counts
					before := keysServed()
					if err := read.do(b); err != nil {
						return fmt.Sprintf("%s, %s: %v", read.name, name, err)
					}
					for i, after := range keysServed() {
						led := keysLed(c.Nodes[i])
						if led == len(keys) {
							return "one node leads all shards, which proves nothing"
						}
						if got, want := after-before[i], read.times*led; got != want {
							return fmt.Sprintf("%s, %s: n%d served %d keys, want %d", read.name, name, i+1, got, want)
						}
					}
					return ""
				})
			}
		}
		for name, b := range buckets {
			expect(t, name, b, pairs)
		}
		if leased := c.sum(t, "manykv_read_lease_total"); leased != 0 {
			t.Errorf("%v reads relied on a lease, want none", leased)
		}
	})
}
