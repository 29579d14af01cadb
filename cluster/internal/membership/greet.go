package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// greetFor is how long a node that has found a majority keeps searching for the remaining nodes,
// and for nodes of other clusters at its configured addresses.
const greetFor = 10 * time.Second

// Greet says hello to the other nodes of the cluster after a restart. That tells them this node's
// current address, even if gossip still has an old one. If too few answer, the log lists the
// addresses that were tried. An error means that the data directory belongs to another cluster than
// the nodes that answered.
func (n *Member) Greet(ctx context.Context) error {
	f := n.cfg.Dir.Founded()
	n.cfg.Logger.Info("rejoining", "cluster", datadir.FormatID(f.Cluster), "nodes", f.Names())
	around := newSearch(n)
	trouble := logging.NewReminder()
	began := time.Now()
	answered, told := map[sharding.NodeID]bool{n.self().Name: true}, false
	for first := true; first || wait.For(ctx, formTick); first = false {
		met, refused := around.ask(ctx, n.peerAddrs())
		if refused != nil && first {
			n.cfg.Logger.Warn("rejected by another node", "error", refused)
		}
		var strangers []discoveredNode
		for _, h := range met {
			switch {
			case h.Founded == nil:
			case h.Founded.Cluster == f.Cluster:
				answered[h.Node.ID] = true
			default:
				strangers = append(strangers, h)
			}
		}
		if len(strangers) > 0 && !told {
			told = true
			n.cfg.Logger.Warn("node belongs to another cluster", "node", strangers[0].Node.ID, "at", strangers[0].at,
				"its_cluster", datadir.FormatID(strangers[0].Founded.Cluster), "cluster", datadir.FormatID(f.Cluster))
		}
		known := n.cfg.Peers.Known()
		here := count(known, func(id sharding.NodeID) bool { return answered[id] })
		hasMajority := here > len(known)/2
		// If a single node belongs to another cluster, that node is in the wrong place and must not
		// stop this one. But if most do, this data directory is in the wrong place, and the node
		// would wait for a majority forever.
		strangers = slices.DeleteFunc(strangers, func(h discoveredNode) bool { return n.mayBeSecondCluster(h.Founded) })
		if len(strangers) > len(answered) && (!hasMajority || len(known) == 1) {
			return fmt.Errorf("the data directory belongs to cluster %s, but node %s to cluster %s",
				datadir.FormatID(f.Cluster), strangers[0].Node.ID, datadir.FormatID(strangers[0].Founded.Cluster))
		}
		switch {
		case here == len(known) && !around.silent(), hasMajority && time.Since(began) > greetFor:
			return nil
		case !hasMajority && trouble.Due(""):
			n.cfg.Logger.Warn("too few nodes of the cluster found", "found", here, "of", len(known), "asked", around.tried())
		}
	}
	return nil
}

// mayBeSecondCluster reports whether a cluster was founded only by other nodes that have the names of this one's members.
// They may have lost their disks, so this node must stay up for them to find their rival (rivals.go).
func (n *Member) mayBeSecondCluster(f *datadir.Founding) bool {
	known := n.cfg.Peers.Known()
	return !slices.ContainsFunc(f.Nodes, func(founder sharding.Node) bool {
		return founder.ID == n.self().Name || !slices.Contains(known, founder.ID)
	})
}

// peerAddrs returns all addresses at which other nodes may be. Gossip often knows more of them than
// a name server, whose answer may date from when only the first node had started.
func (n *Member) peerAddrs() []string {
	addrs := append(n.cfg.Gossip.PeerAddrs(), n.cfg.Join...)
	for _, node := range n.recordedNodes(n.cfg.Peers.Map()) {
		addrs = append(addrs, node.Addr)
	}
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == n.self().Addr })
}
