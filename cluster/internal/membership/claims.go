package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Founders that lose their disks while the other members are out of reach found a second cluster. When
// the others return, they claim the founders as members. The leftover nodes of a cluster that was
// restored at the same addresses do exactly the same, and must not stop the new one. So a node yields
// only to a cluster that is alive and larger than its own, and reports all other claims (decision 0056).

// claimPause separates the checks of a claim that does not stop the node.
const claimPause = 500 * time.Millisecond

// claim says that another cluster has a member with this node's name and address.
type claim struct {
	m     *sharding.Map // the newest map of that cluster
	nodes []string      // its members that have answered
}

// prevails reports whether a cluster with so many members has to yield.
func (c *claim) prevails(members int) bool {
	return len(c.nodes) > members && 2*len(c.nodes) > len(c.m.Nodes)
}

func (c *claim) String() string {
	return fmt.Sprintf("cluster %s (%s) counts this node as a member, with another data directory", datadir.FormatID(c.m.Cluster), strings.Join(c.nodes, ", "))
}

// Claimed describes the claim of another cluster to which this node has not yielded. It returns "" if there is none.
func (n *Member) Claimed() string {
	if c := n.claim.Load(); c != nil {
		return c.String() + ". If this node has lost its disk, it has formed a second cluster: stop it now. " +
			"If the other nodes are left over from a lost cluster, stop them"
	}
	return ""
}

// Fenced returns why this node has yielded to another cluster and must serve nothing, or "".
func (n *Member) Fenced() string {
	if out := n.fence.Load(); out != nil {
		return out.Reason
	}
	return ""
}

// LoadFence fences the node if an earlier process was fenced. Call it before the node serves.
func (n *Member) LoadFence() error {
	reason, err := n.cfg.Dir.Fenced()
	if reason != "" {
		n.setFence(reason)
	}
	return err
}

func (n *Member) setFence(reason string) {
	n.fence.Store(&Outside{Reason: reason, Waiting: true})
	n.cfg.Logger.Error("the node serves nothing", "because", reason)
}

// WatchClaims checks the claims of other clusters until ctx ends or the node is fenced. An error means that the
// data directory cannot be written.
func (n *Member) WatchClaims(ctx context.Context) error {
	own, trouble := n.cfg.Dir.Founded(), &logging.Reminder{}
	for ctx.Err() == nil {
		callers := n.strangers.outside(own.Cluster)
		if len(callers) == 0 {
			n.claim.Store(nil)
			select {
			case <-n.strangers.called:
			case <-ctx.Done():
			}
			continue
		}
		c := n.findClaim(ctx, own.Cluster, addrsOf(callers))
		// Without a map, a node that has joined later knows only the founders, and would underestimate its cluster.
		if c != nil && n.cfg.Peers.Map() != nil && c.prevails(len(n.cfg.Peers.Known())) {
			return n.yield(c)
		}
		n.claim.Store(c)
		if c != nil && trouble.Due("") {
			n.cfg.Logger.Error("another cluster claims this node", "because", n.Claimed())
		}
		wait.For(ctx, claimPause)
	}
	return nil
}

// yield fences the node.
func (n *Member) yield(c *claim) error {
	self := n.self()
	reason := fmt.Sprintf("%s. This directory belongs to a second cluster, %s, whose writes the first one lacks. "+
		"Stop the node, move the directory away, start the node, and run `manykv node replace %s %s`",
		c, datadir.FormatID(n.cfg.Dir.Founded().Cluster), self.Name, self.Addr)
	n.setFence(reason)
	n.cfg.SetCluster(0) // ends the calls in progress, and lets `manykv status` of either cluster get the reason
	return n.cfg.Dir.Fence(reason)
}

// findClaim asks the nodes at some addresses, and returns the claim that most of them support, or nil.
func (n *Member) findClaim(ctx context.Context, own uint64, addrs []string) (strongest *claim) {
	met, _ := newSearch(n).ask(ctx, addrs)
	byCluster := make(map[uint64][]discoveredNode)
	for _, h := range met {
		if h.Founded != nil && h.Founded.Cluster != own {
			byCluster[h.Founded.Cluster] = append(byCluster[h.Founded.Cluster], h)
		}
	}
	for _, nodes := range byCluster {
		if c := n.claimOf(ctx, nodes); c != nil && (strongest == nil || len(c.nodes) > len(strongest.nodes)) {
			strongest = c
		}
	}
	return strongest
}

// claimOf returns the claim of some nodes of one cluster, or nil if their newest map does not have this node.
func (n *Member) claimOf(ctx context.Context, nodes []discoveredNode) *claim {
	found := make([]*sharding.Map, len(nodes))
	wait.Each(slices.All(nodes), func(i int, h discoveredNode) {
		if m, err := n.mapFrom(ctx, h); err == nil {
			found[i] = m
		}
	})
	var c claim
	for _, m := range found {
		if m != nil && (c.m == nil || m.Epoch > c.m.Epoch) {
			c.m = m
		}
	}
	if c.m == nil {
		return nil
	}
	if listed, ok := c.m.Node(n.self().Name); !ok || listed.Leaving || !n.isOwnAddr(ctx, listed.Addr) {
		return nil
	}
	for _, h := range nodes {
		if listed, ok := c.m.Node(h.Node.ID); ok && listed.Storage == h.Node.Storage {
			c.nodes = append(c.nodes, string(h.Node.ID))
		}
	}
	return &c
}

// isOwnAddr reports whether an address leads to this node. Another cluster may have its own node of the same name.
func (n *Member) isOwnAddr(ctx context.Context, addr string) bool {
	if addr == n.self().Addr {
		return true
	}
	h, err := n.sayHello(ctx, addr)
	return err == nil && n.isSelf(h.Node)
}
