package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// duplicateWait limits the search for a duplicate before a start. Old addresses are often silent, such as those of deleted
	// pods.
	duplicateWait = 250 * time.Millisecond
	// duplicatePatience limits the search after the start: on a busy machine, a duplicate answers late.
	duplicatePatience = time.Minute
)

// RefuseDuplicate returns an error if another process runs with this node's identity, because someone started a
// copy of a data directory. Both would vote and acknowledge writes under one name, and the cluster would lose data.
// It asks at the addresses that the map m, which may be nil, and the founding record have for this node.
func (n *Member) RefuseDuplicate(ctx context.Context, m *sharding.Map) error {
	return n.findDuplicate(ctx, m, duplicateWait)
}

// findDuplicate asks each address until it answers, for at most the given time.
func (n *Member) findDuplicate(ctx context.Context, m *sharding.Map, most time.Duration) error {
	ctx, done := context.WithTimeout(ctx, most)
	defer done()
	var recorded []sharding.Node
	if m != nil {
		recorded = m.Nodes
	}
	if f := n.cfg.Dir.Founded(); f != nil {
		recorded = slices.Concat(recorded, f.Nodes)
	}
	self := n.self()
	var addrs []string
	for _, node := range recorded {
		if n.isSelf(node) && node.Addr != self.Addr && !slices.Contains(addrs, node.Addr) {
			addrs = append(addrs, node.Addr)
		}
	}
	duplicates := make([]error, len(addrs))
	wait.Each(slices.All(addrs), func(i int, addr string) {
		h, err := n.sayHello(ctx, addr)
		for err != nil && wait.For(ctx, formTick) {
			h, err = n.sayHello(ctx, addr)
		}
		if err == nil && n.isSelf(h.Node) && h.Node.Addr != self.Addr { // this process may answer there, too: its own address tells
			duplicates[i] = fmt.Errorf("node %s already runs at %s: this data directory is a copy, and both together would destroy data. "+
				"To try something out, restore a backup into a new cluster", self.Name, addr)
		}
	})
	for _, err := range duplicates {
		if err != nil {
			return err
		}
	}
	return nil
}

// WatchForDuplicate does the same after the start, with more patience and the first map that has this node. A node without a
// replica of the meta group gets it only from others. It returns nil when ctx ends.
func (n *Member) WatchForDuplicate(ctx context.Context) error {
	for wait.For(ctx, firstReport) {
		if m := n.cfg.Peers.Map(); m != nil && slices.ContainsFunc(m.Nodes, n.isSelf) {
			return n.findDuplicate(ctx, cmp.Or(n.formerMap.Load(), m), duplicatePatience)
		}
	}
	return nil
}

// isSelf reports whether a node has this node's name and data directory, or a copy of that.
func (n *Member) isSelf(node sharding.Node) bool {
	return node.ID == n.self().Name && node.Storage == n.self().Storage
}
