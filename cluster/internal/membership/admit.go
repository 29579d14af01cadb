package membership

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// helloTries is more than one because the connection to a node that has just restarted may still
// lead to its previous process.
const helloTries = 3

// JoinableNode returns the node at an address if it can join this cluster. It refuses a node of another cluster, a
// name that resolves to several nodes, and a node that does not answer at its advertised address.
func (n *Member) JoinableNode(ctx context.Context, addr string) (sharding.Node, error) {
	around := newSearch(n)
	var met []discoveredNode
	var refused error
	for try := 0; len(met) == 0 && try < helloTries && (try == 0 || ctx.Err() == nil); try++ {
		met, refused = around.ask(ctx, []string{addr})
		if len(met) == 0 || n.replacedBy(met[0], addr) {
			met = n.nodeNamed(ctx, nodeOfHost(addr))
		}
	}
	switch {
	case len(met) == 0 && refused != nil:
		return sharding.Node{}, fmt.Errorf("%w: the node at %s cannot join: %w", kv.ErrInvalid, addr, refused)
	case len(met) == 0:
		return sharding.Node{}, kv.NoNodeError(addr, around.tried())
	case len(met) > 1:
		return sharding.Node{}, fmt.Errorf("%w: %s resolves to %d nodes (%s): give the address of one", kv.ErrInvalid, addr, len(met), around.tried())
	}
	h := met[0]
	if own := n.cfg.Dir.Founded(); h.Founded != nil && h.Founded.Cluster != own.Cluster {
		return sharding.Node{}, fmt.Errorf("%w: node %s at %s belongs to cluster %s, this is cluster %s",
			kv.ErrInvalid, h.Node.ID, addr, datadir.FormatID(h.Founded.Cluster), datadir.FormatID(own.Cluster))
	}
	return h.Node, n.checkAdvertised(ctx, h)
}

// checkAdvertised returns an error unless a node answers at its advertised address. For a name, that is a kv.ErrNoNode,
// so that the caller tries again: name servers may be out of date.
func (n *Member) checkAdvertised(ctx context.Context, h discoveredNode) error {
	if h.at == h.Node.Addr {
		return nil
	}
	found := n.tryAddr(ctx, h.Node)
	if found == "" {
		return nil
	}
	if _, err := netip.ParseAddrPort(h.Node.Addr); err != nil {
		return fmt.Errorf("%w, which node %s advertises: %s", kv.NoNodeError(h.Node.Addr, found), h.Node.ID, addrAdvice)
	}
	return fmt.Errorf("%w: node %s answers at %s, but not at its advertised address %s (%s): %s",
		kv.ErrInvalid, h.Node.ID, h.at, h.Node.Addr, found, addrAdvice)
}

// nodeOfHost returns the name of the node after which a host is named, as for pods: the first part
// of the host's name. It returns "" if addr has an IP address.
func nodeOfHost(addr string) sharding.NodeID {
	host, _, err := net.SplitHostPort(addr)
	if _, number := netip.ParseAddr(host); err != nil || number == nil {
		return ""
	}
	name, _, _ := strings.Cut(host, ".")
	return sharding.NodeID(name)
}

// replacedBy reports whether the node that answered has probably taken over the IP address of the
// node meant by addr: name servers may be out of date.
func (n *Member) replacedBy(h discoveredNode, addr string) bool {
	meant := nodeOfHost(addr)
	_, member := n.cfg.Peers.Map().Node(meant)
	return h.Node.ID != meant && h.Node.Addr != addr && (member || len(n.cfg.Gossip.Addrs(meant)) > 0)
}

// nodeNamed finds a node by its name, unless it is a member with its current data directory. Gossip
// has the address of a new pod long before name servers forget the previous one.
func (n *Member) nodeNamed(ctx context.Context, id sharding.NodeID) []discoveredNode {
	met, _ := newSearch(n).ask(ctx, n.cfg.Gossip.Addrs(id))
	return slices.DeleteFunc(met, func(h discoveredNode) bool {
		known, ok := n.cfg.Peers.Map().Node(id)
		return h.Node.ID != id || ok && known.Storage == h.Node.Storage
	})
}
