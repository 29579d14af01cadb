package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// forgetEvery is how often a node frees what it has kept for removed servers. Nothing waits for that.
const forgetEvery = 10 * time.Second

// forgetRemoved frees the goroutines and records of removed servers and nodes, until ctx ends.
func (n *Node) forgetRemoved(ctx context.Context) {
	// A node counts as removed only if an earlier map had it. Otherwise this node's map may just be outdated.
	seen := make(map[sharding.NodeID]bool)
	for wait.For(ctx, forgetEvery) {
		m := n.peers.Map()
		if m == nil {
			continue
		}
		n.replicas.Net.ForgetFormerMembers()
		n.confirm.Forget(func(server raft.ServerID) bool {
			node, ok := m.Node(datadir.NodeOf(server))
			return !ok || datadir.ServerOf(node) != server
		})
		for _, node := range m.Nodes {
			seen[node.ID] = true
		}
		for id := range seen {
			if _, member := m.Node(id); !member && !n.gossip.Alive(id) {
				delete(seen, id)
				n.forgetNode(id)
			}
		}
	}
}

func (n *Node) forgetNode(id sharding.NodeID) {
	n.replicas.Net.ForgetNode(string(id))
	n.gossip.Forget(id)
	n.member.Forget(id)
	n.audit.Forget(string(id))
}
