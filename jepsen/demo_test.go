//go:build linux

package jepsen

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

func TestDemoNoticesUnevenNodes(t *testing.T) {
	m := layoutOf(t, 4, 8)
	if got, err := evenSlots(m); err != nil || got != "12288 to 12288 of 16384" {
		t.Errorf("got %q (%v), want equal shares", got, err)
	}
	m, err := m.WithNode(sharding.Node{ID: "n5", Storage: 5, Addr: "127.0.0.1:1"})
	testkit.Must(t, err)
	if _, err := evenSlots(m); err == nil || testbed.Settled(m) == nil {
		t.Error("a node without replicas was accepted")
	}
}

// layoutOf returns the first map of a cluster.
func layoutOf(t *testing.T, nodes, shards int) *sharding.Map {
	t.Helper()
	var all []sharding.Node
	for i := range nodes {
		all = append(all, sharding.Node{ID: sharding.NodeID(testbed.NodeName(i)), Storage: uint64(i + 1), Addr: "127.0.0.1:1"})
	}
	m, err := sharding.Found(1, all, shards, 0)
	testkit.Must(t, err)
	return m
}
