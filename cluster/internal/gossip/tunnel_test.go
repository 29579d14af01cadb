package gossip

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const (
	// tunnelPayload is what an MTU of 1,280 leaves after the headers of IPv6, UDP and package transport.
	tunnelPayload = 1280 - 40 - 8 - 17
	// olderPacketBytes is packetBytes in earlier releases.
	olderPacketBytes = 1350
)

// tunnelCounts counts the packets that nearly fill a tunnel, and those that it drops.
type tunnelCounts struct{ full, dropped atomic.Int64 }

// tunnelledHost loses the packets that are too large for a tunnel.
type tunnelledHost struct {
	memberlist.Transport
	counts *tunnelCounts
}

func (h tunnelledHost) WriteTo(b []byte, addr string) (time.Time, error) {
	if len(b) > tunnelPayload {
		h.counts.dropped.Add(1)
		return time.Now(), nil
	}
	if len(b) > tunnelPayload-200 {
		h.counts.full.Add(1)
	}
	return h.Transport.WriteTo(b, addr)
}

// Nodes that start together fill their packets with announcements. Every other node is of an earlier release.
func TestGossipFitsThroughATunnel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := make([]sharding.Node, 24)
		for i := range nodes {
			name := fmt.Sprintf("manykv-%02d", i)
			nodes[i] = sharding.Node{ID: sharding.NodeID(name), Addr: name + ".manykv.default.svc.cluster.local:7400"}
		}
		m, err := sharding.Found(1, nodes, 0, 0)
		testkit.Must(t, err)
		var current, older tunnelCounts
		c := &simCluster{t: t, m: m, adjust: func(node int, s *memberlist.Config) {
			counts := &current
			if node%2 == 1 {
				counts, s.UDPBufferSize = &older, olderPacketBytes
			}
			s.Transport = tunnelledHost{s.Transport, counts}
		}}
		defer c.stop(0)
		c.start(len(nodes))
		c.awaitMembers()
		if full, dropped := current.full.Load(), current.dropped.Load(); full == 0 || dropped > 0 {
			t.Errorf("%d full packets passed and %d were too large, want some and none", full, dropped)
		}
		if older.dropped.Load() == 0 {
			t.Error("the tunnel dropped no packet of an older node, want some")
		}
	})
}
