package cluster

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestAClientReadsInItsZone(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const local, batch, rounds = 1, 40, 5
		zones := []string{"a", "b", "c"}
		c := newCluster(t, len(zones), func(i int, cfg *Config) { cfg.Zone, cfg.Shards = zones[i], 4 })
		c.startAll()
		for _, n := range c.Nodes {
			testkit.Await(t, n.Name()+" knows all zones", func() bool { return len(n.catalog.Zones()) == len(zones) })
		}
		cfg := c.ClientConfig()
		cfg.Zone = zones[local]
		b := bucket(t, c.Client(cfg), "files")
		written := 0
		writeAndRead := func() {
			written++
			pairs := somePairs(batch, fmt.Sprint(written))
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			expect(t, "the client in zone b", b, pairs)
		}
		inZone := &testCluster{Cluster: &testcluster.Cluster[Config, *Node]{Nodes: c.Nodes[local : local+1]}}
		served := func() (requests, localKeys float64) {
			const op = "operation=get-many"
			return c.sum(t, "manykv_request_duration_seconds", op), inZone.sum(t, "manykv_request_keys_total", op)
		}

		// No further write tells the followers what is committed. If they waited for Raft's next message, they would decline
		// most of these reads.
		testkit.Await(t, "the local node follows a shard", func() bool { return c.Nodes[local].leads() < 4 })
		requestsBefore, keysBefore := served()
		for range rounds {
			writeAndRead()
		}
		if requests, keys := served(); requests-requestsBefore != rounds || keys-keysBefore != rounds*batch {
			t.Errorf("%v requests, and %v keys from the local node; want %d and %d", requests-requestsBefore, keys-keysBefore, rounds, rounds*batch)
		}

		c.Stop(local)
		expect(t, "the client without a node in its zone", b, somePairs(batch, fmt.Sprint(written)))
		writeAndRead()
	})
}
