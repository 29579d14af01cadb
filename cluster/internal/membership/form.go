package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/logging"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Founding a cluster. Every node says hello to its configured addresses and to the nodes that
// gossip has found; gossip only provides addresses. When the N empty nodes that expect each other
// have met, the one with the lowest name proposes a founding: the cluster's random ID and the list
// of nodes with their storage IDs. Each node promises only once, and makes its promise durable
// before it answers. The cluster is founded when all N have promised: the proposer records that,
// and the others learn it from any node that knows. A member of a cluster never promises, and an
// empty node that meets a cluster it has not promised to found joins it only as join.go describes.

const (
	// formTick is how often a node without a cluster searches for one.
	formTick = 200 * time.Millisecond
	// joinTick is how often a node checks whether a cluster has accepted it.
	joinTick = time.Second
)

// Form returns when this node, which has no cluster yet, has become a member of one.
func (n *Member) Form(ctx context.Context) error {
	n.cfg.Logger.Info("looking for other nodes", "expect", n.cfg.Expect, "join", n.cfg.Join)
	around, trouble := newSearch(n), logging.NewReminder()
	for {
		missing, err := n.formOnce(ctx, around)
		n.outside.Store(missing)
		if missing == nil || err != nil {
			return err
		}
		if trouble.Due(missing.Reason) {
			n.cfg.Logger.Warn("not a member of a cluster yet", "because", missing.Reason, "asked", around.tried())
		}
		tick := formTick
		if missing.Waiting {
			tick = joinTick
		}
		if !wait.For(ctx, tick) {
			return context.Cause(ctx)
		}
	}
}

// formOnce makes one attempt to find or found a cluster. It returns what is missing, or nil if this
// node is a member.
func (n *Member) formOnce(ctx context.Context, around *search) (missing *Outside, err error) {
	met, refused := around.ask(ctx, append(n.peerAddrs(), addrsOf(n.strangers.recent())...))
	self := n.self()
	met = slices.DeleteFunc(met, func(h discoveredNode) bool { return h.Node.ID == self.Name })
	reason := ""
	var trial addrTrial
	for _, h := range met {
		if h.Founded == nil {
			continue
		}
		if known, ok := h.Founded.Node(self.Name); ok && known.Storage == self.Storage {
			return nil, n.found(h.Founded) // safe, since the founding needed this node's promise
		}
		if reason, err = n.join(ctx, around, h, met, &trial); reason == "" || err != nil {
			return nil, err
		}
	}
	if reason == "" {
		reason = cmp.Or(n.expectedElsewhere(n.promisedCluster()), n.formerMember(), n.cfg.Gossip.UnresolvedReason())
	}
	if reason != "" {
		return &Outside{Reason: reason, Waiting: true}, nil
	}
	if refused != nil {
		return &Outside{Reason: refused.Error()}, nil
	}
	nodes, reason := n.founders(around, met)
	if len(nodes) > 1 && !n.calledBack { // all founders are here
		witness := met[slices.IndexFunc(met, func(h discoveredNode) bool { return h.Expect != 0 })]
		objection := n.checkAddrWith(ctx, witness)
		n.calledBack = objection == ""
		reason = cmp.Or(objection, reason)
	}
	if reason == "" {
		reason = n.missingDeployed(ctx, met)
	}
	if reason == "" {
		reason, err = n.propose(ctx, nodes)
	}
	if reason == "" || err != nil {
		return nil, err
	}
	return &Outside{Reason: reason}, nil
}

// founders returns the nodes that can found a cluster, once all are here, and what is missing before
// this node proposes it.
func (n *Member) founders(around *search, met []discoveredNode) (nodes []sharding.Node, missing string) {
	if n.cfg.Expect == 0 {
		return nil, "no cluster found at the addresses to join, and " + n.cfg.ExpectSetting + " is 0"
	}
	if why := around.sharedName(); why != "" {
		return nil, why
	}
	nodes = []sharding.Node{n.self().Node()}
	for _, h := range met {
		if h.Expect == 0 {
			continue // not a founder; it joins later
		}
		if h.Expect != n.cfg.Expect {
			return nil, fmt.Sprintf("node %s expects %d nodes, this one %d: give both the same %s",
				h.Node.ID, h.Expect, n.cfg.Expect, n.cfg.ExpectSetting)
		}
		nodes = append(nodes, h.Node)
	}
	slices.SortFunc(nodes, func(a, b sharding.Node) int { return strings.Compare(string(a.ID), string(b.ID)) })
	at := make(map[string]sharding.NodeID)
	for _, node := range nodes { // a name that resolves to all nodes cannot be the address of each
		if other, ok := at[node.Addr]; ok {
			return nil, fmt.Sprintf("nodes %s and %s both advertise %s: each needs an address of its own in the setting advertise", other, node.ID, node.Addr)
		}
		at[node.Addr] = node.ID
	}
	const findOthers = "start the others, or check the addresses to join and their ports"
	switch {
	case len(nodes) == 1 && n.cfg.Expect > 1:
		return nil, fmt.Sprintf("no other node is here, %s is %d: %s", n.cfg.ExpectSetting, n.cfg.Expect, findOthers)
	case len(nodes) < n.cfg.Expect:
		return nil, fmt.Sprintf("%d nodes are here, %s is %d: %s", len(nodes), n.cfg.ExpectSetting, n.cfg.Expect, findOthers)
	case len(nodes) > n.cfg.Expect:
		// Choosing some of them is unsafe: nodes that see others could choose differently, and found
		// a second cluster.
		return nil, fmt.Sprintf("too many founders: %[1]d nodes are here, %[2]s is %[3]d. "+
			"Restart all with %[2]s %[1]d, or all but %[3]d without it", len(nodes), n.cfg.ExpectSetting, n.cfg.Expect)
	case nodes[0].ID != n.self().Name:
		return nodes, fmt.Sprintf("waiting for %s to found the cluster", nodes[0].ID)
	}
	return nodes, n.stillListening(around)
}

// propose asks all nodes to found a cluster, and returns what is missing. This node makes its own
// promise first. The promise survives restarts, and is replaced only if one of its nodes has
// changed. That is safe because only this node can declare that cluster founded.
func (n *Member) propose(ctx context.Context, nodes []sharding.Node) (missing string, err error) {
	f, self := n.cfg.Dir.Identity().Promise, n.self()
	if f != nil && (f.Nodes[0].ID != self.Name || f.Nodes[0].Storage != self.Storage) {
		// The promise was to another proposer, which may already have founded that cluster.
		return n.promisedElsewhere(f).Error(), nil
	}
	if f == nil || !slices.Equal(f.Nodes, nodes) {
		before := f
		shards := cmp.Or(n.cfg.Shards, sharding.FirstShards(len(nodes), n.cfg.Replicas))
		f = &datadir.Founding{Cluster: datadir.RandomID(), Nodes: nodes, Shards: shards, Replicas: n.cfg.Replicas, Lanes: n.cfg.Lanes}
		if _, err := f.FirstMap(); err != nil {
			return "", fmt.Errorf("found a cluster: %w", err)
		}
		if missing, err = n.replacePromise(before, f); missing != "" || err != nil {
			return missing, err
		}
	}
	request := f.Append(nil)
	refusals := make([]error, len(nodes))
	wait.Each(slices.All(nodes[1:]), func(i int, node sharding.Node) {
		_, err := n.callAt(ctx, helloTimeout, node.ID, node.Addr, peer.MethodPromise, request)
		switch {
		case errors.Is(err, transport.ErrNotSent):
			refusals[i] = fmt.Errorf("node %s did not promise: %w; %s", node.ID, err, addrAdvice)
		case err != nil:
			refusals[i] = fmt.Errorf("node %s did not promise: %w", node.ID, err)
		}
	})
	if refusal := errors.Join(refusals...); refusal != nil {
		return refusal.Error(), nil
	}
	return "", n.found(f)
}

// replacePromise promises to found a cluster, unless the node's promise is no longer the one in
// before. It may have answered a proposal meanwhile, whose cluster can already exist.
func (n *Member) replacePromise(before, f *datadir.Founding) (missing string, err error) {
	err = n.cfg.Dir.Update(func(id *datadir.Identity) error {
		if id.Promise != before {
			missing = n.promisedElsewhere(id.Promise).Error()
			return nil
		}
		id.Promise = f
		return nil
	})
	return missing, err
}

// ServePromise answers a proposal. nil means that this node has durably promised.
func (n *Member) ServePromise(from sharding.NodeID, request []byte) error {
	f, err := datadir.DecodeFounding(request)
	if err != nil {
		return err
	}
	return n.cfg.Dir.Update(func(id *datadir.Identity) error {
		known, ok := f.Node(id.Node)
		switch own := id.Promise; {
		case id.Founded:
			if own.Cluster == f.Cluster {
				return nil
			}
			return fmt.Errorf("node %s is already a member of cluster %s", id.Node, datadir.FormatID(own.Cluster))
		case from != f.Nodes[0].ID:
			return fmt.Errorf("node %s proposes a cluster that only %s may propose", from, f.Nodes[0].ID)
		case !ok || known.Storage != id.Storage:
			return fmt.Errorf("the proposal does not name node %s with storage %016x", id.Node, id.Storage)
		case len(f.Nodes) != n.cfg.Expect:
			return fmt.Errorf("the proposal has %d nodes, %s of node %s is %d", len(f.Nodes), n.cfg.ExpectSetting, id.Node, n.cfg.Expect)
		case own != nil && own.Cluster == f.Cluster:
			return nil
		case own != nil && (own.Nodes[0].ID != f.Nodes[0].ID || own.Nodes[0].Storage != f.Nodes[0].Storage):
			return n.promisedElsewhere(own)
		}
		if why := cmp.Or(n.expectedElsewhere(f.Cluster), n.formerMember()); why != "" {
			return errors.New(why)
		}
		id.Promise = f
		return nil
	})
}

// promisedCluster returns the ID of the cluster that this node has promised to found, or 0.
func (n *Member) promisedCluster() uint64 {
	if f := n.cfg.Dir.Identity().Promise; f != nil {
		return f.Cluster
	}
	return 0
}

func (n *Member) promisedElsewhere(f *datadir.Founding) error {
	return fmt.Errorf("node %s has promised to found cluster %s with %s (storage %016x); if that can never happen, empty its data directory",
		n.self().Name, datadir.FormatID(f.Cluster), f.Nodes[0].ID, f.Nodes[0].Storage)
}

// found records that the cluster is founded.
func (n *Member) found(f *datadir.Founding) error {
	err := n.cfg.Dir.Update(func(id *datadir.Identity) error {
		id.Promise, id.Founded = f, true
		return nil
	})
	if err != nil {
		return err
	}
	n.foundedHere = true
	n.cfg.Network.SetCluster(f.Cluster)
	n.cfg.Logger.Info("cluster founded", "cluster", datadir.FormatID(f.Cluster), "nodes", f.Names())
	return nil
}
