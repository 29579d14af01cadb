package gossip

import (
	"encoding/binary"
	"slices"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// member is what a node has reported about itself.
type member struct {
	addr  string
	alive bool
	epoch uint64          // epoch of the node's map
	node  memberlist.Node // as last described by memberlist
	addrs []string        // reported addresses, newest first

	otherAddr string // the last address that memberlist has refused for the node
}

// maxAddrs is how many addresses are kept for a node: its DNS name and IP address, each current
// and previous.
const maxAddrs = 4

// useAddrs records the addresses that a node reports.
func (m *member) useAddrs(addrs ...string) {
	addrs = slices.Compact(addrs)
	for _, old := range m.addrs {
		if !slices.Contains(addrs, old) && len(addrs) < maxAddrs {
			addrs = append(addrs, old)
		}
	}
	m.addrs = addrs
}

// get returns what is known about a node.
func (a *Agent) get(id sharding.NodeID) member {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.members[id]
}

// Alive reports whether gossip considers a node alive.
func (a *Agent) Alive(id sharding.NodeID) bool { return a.get(id).alive }

// MapEpoch returns the epoch of the map that a node has announced, and whether it is alive.
func (a *Agent) MapEpoch(id sharding.NodeID) (epoch uint64, alive bool) {
	m := a.get(id)
	return m.epoch, m.alive
}

// Addr returns the address that a node reported, and whether it is alive.
func (a *Agent) Addr(id sharding.NodeID) (addr string, alive bool) {
	m := a.get(id)
	return m.addr, m.alive
}

// Addrs returns the addresses that a node reported, newest first.
func (a *Agent) Addrs(id sharding.NodeID) []string { return slices.Clone(a.get(id).addrs) }

// others returns the other nodes that are alive.
func (a *Agent) others() (all []member) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, m := range a.members {
		if m.alive && id != a.cfg.Peers.Self().Name {
			all = append(all, m)
		}
	}
	return all
}

// Ahead returns the other nodes that are alive and have announced a map newer than epoch.
func (a *Agent) Ahead(epoch uint64) (nodes []sharding.NodeID) {
	for _, m := range a.others() {
		if m.epoch > epoch {
			nodes = append(nodes, sharding.NodeID(m.node.Name))
		}
	}
	return nodes
}

// PeerAddrs returns the addresses that other nodes reported, if they are alive.
func (a *Agent) PeerAddrs() (addrs []string) {
	for _, m := range a.others() {
		addrs = append(addrs, m.addrs...)
	}
	return addrs
}

// Members returns all nodes that gossip knows, in any order.
func (a *Agent) Members() []coordinator.MemberStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := make([]coordinator.MemberStatus, 0, len(a.members))
	for id, m := range a.members {
		out = append(out, coordinator.MemberStatus{Node: id, Addr: m.addr, OtherAddr: m.otherAddr, Alive: m.alive})
	}
	return out
}

// Forget deletes what is known about a node that has left the cluster, unless it is alive.
func (a *Agent) Forget(id sharding.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.members[id].alive {
		delete(a.members, id)
	}
}

// note records a member's NodeMeta and whether it is alive.
func (a *Agent) note(n *memberlist.Node, alive bool) {
	epoch, addr := decodeMeta(n)
	id := sharding.NodeID(n.Name)
	a.mu.Lock()
	before := a.members[id]
	m := member{addr: addr, alive: alive, epoch: epoch, node: *n, addrs: before.addrs}
	if before.addr == addr {
		m.otherAddr = before.otherAddr
	}
	if alive {
		m.useAddrs(addr, n.Address())
		a.otherKey.Delete(addr)
	}
	a.members[id] = m
	a.mu.Unlock()
	switch {
	case id == a.cfg.Peers.Self().Name, a.closed.Load():
	case alive && (!before.alive || before.addr != addr):
		a.cfg.Logger.Info("node joined gossip", "peer", id, "addr", addr)
		a.cfg.Events.Record(event.Event{Kind: event.NodeBack, Peer: id, Detail: "addr=" + addr})
	case !alive && before.alive:
		a.cfg.Logger.Warn("node left gossip", "peer", id, "addr", addr)
		a.cfg.Events.Record(event.Event{Kind: event.NodeLost, Peer: id, Detail: "addr=" + addr})
	}
	if mine := a.cfg.Peers.Map(); alive && epoch > 0 && (mine == nil || mine.Epoch < epoch) {
		a.cfg.Peers.Behind.Raise()
	}
}

// delegate implements memberlist's Delegate, EventDelegate and ConflictDelegate.
type delegate struct{ *Agent }

// NodeMeta encodes what this node gossips about itself:
//
//	version u8 · epoch u64 · address string
func (d delegate) NodeMeta(limit int) []byte {
	var epoch uint64
	if m := d.cfg.Peers.Map(); m != nil {
		epoch = m.Epoch
	}
	b := binary.BigEndian.AppendUint64([]byte{peer.WireVersion}, epoch)
	b = codec.AppendString(b, d.cfg.Peers.Self().Addr)
	if len(b) > limit {
		return nil
	}
	return b
}

// decodeMeta decodes a member's NodeMeta.
func decodeMeta(m *memberlist.Node) (epoch uint64, addr string) {
	d := peer.NewDecoder(m.Meta)
	epoch, addr = d.U64(), d.String()
	if d.Finish() != nil {
		addr = m.Address()
	}
	return epoch, addr
}

func (d delegate) NotifyJoin(m *memberlist.Node)   { d.note(m, true) }
func (d delegate) NotifyUpdate(m *memberlist.Node) { d.note(m, true) }
func (d delegate) NotifyLeave(m *memberlist.Node)  { d.note(m, false) }

// NotifyConflict is called for a node whose address has changed. memberlist accepts the new address
// only some time after it considers the old one dead, so NotifyConflict records the address of a
// node that was killed and returned elsewhere.
func (d delegate) NotifyConflict(_, other *memberlist.Node) {
	_, addr := decodeMeta(other)
	id := sharding.NodeID(other.Name)
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.members[id]
	m.useAddrs(addr, other.Address())
	m.otherAddr = addr
	d.members[id] = m
}

func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }

// NotifyMsg receives a message of package history. It must not block.
func (d delegate) NotifyMsg(b []byte) {
	asker, err := d.cfg.History.Receive(b)
	if err != nil {
		d.cfg.Logger.Debug("gossip: malformed message", "error", err)
	}
	if asker != "" {
		select {
		case d.askers <- asker:
		default:
		}
	}
}

// LocalState returns this node's history, for a node that joins.
func (d delegate) LocalState(join bool) []byte {
	if !join {
		return nil
	}
	return d.cfg.History.Export()
}

// MergeRemoteState copies the history of another node if this one joins.
func (d delegate) MergeRemoteState(b []byte, join bool) {
	if !join || len(b) == 0 {
		return
	}
	if err := d.cfg.History.Import(b); err != nil {
		d.cfg.Logger.Debug("gossip: malformed history", "error", err)
	}
}
