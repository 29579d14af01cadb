package peer

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/sharding"
)

// AddrSince returns the epoch since which the map has had a node's current address.
func (n *Nodes) AddrSince(id sharding.NodeID) uint64 {
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	return n.history.addrSince[id]
}

// LayoutSince returns an epoch since which the map has had the same nodes and the same ranges of slots. It
// covers every map that Map has returned before.
func (n *Nodes) LayoutSince() uint64 { return n.history.layoutSince.Load() }

// mapHistory records since when parts of the map have not changed, as far as this node has seen.
type mapHistory struct {
	layoutSince atomic.Uint64

	mu        sync.Mutex // guards the fields below
	m         *sharding.Map
	addrSince map[sharding.NodeID]uint64
}

// note records the changes in a newer map.
func (h *mapHistory) note(m *sharding.Map) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m != nil && h.m.Epoch >= m.Epoch {
		return
	}
	since := make(map[sharding.NodeID]uint64, len(m.Nodes))
	for _, node := range m.Nodes {
		since[node.ID] = m.Epoch
		if h.m == nil {
			continue
		}
		if old, ok := h.m.Node(node.ID); ok && old.Addr == node.Addr {
			since[node.ID] = h.addrSince[node.ID]
		}
	}
	if h.m == nil || !sameLayout(h.m, m) {
		h.layoutSince.Store(m.Epoch)
	}
	h.m, h.addrSince = m, since
}

// sameLayout reports whether two maps have the same nodes, and no split began or ended between them. Splits
// are never undone.
func sameLayout(a, b *sharding.Map) bool {
	return len(a.Groups) == len(b.Groups) && (a.Splitting() == nil) == (b.Splitting() == nil) && a.Lanes == b.Lanes && slices.Equal(a.Nodes, b.Nodes)
}
