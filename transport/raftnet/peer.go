package raftnet

import (
	"maps"

	"github.com/manykv/manykv/transport"
)

// peer holds the queues and the window to one node, and what this node has measured of it.
type peer struct {
	control, data *sendQueue
	window        *sendWindow
	record        beatRecord
	transit       transitMeter
	stop          chan struct{} // closed to end the goroutines of the queues
}

// send queues msg to the server at destination, whose node part is node.
func (n *Net) send(node string, queue transport.Queue, m outgoing) {
	p := n.peer(node)
	if p == nil {
		n.count.unsent.Add(1) // the Net is closed
		return
	}
	if queue == transport.QueueData {
		p.data.push(m)
	} else {
		p.control.push(m)
	}
}

// peer returns the queues to node, which it starts on the first call. It returns nil when the Net is
// closed.
func (n *Net) peer(node string) *peer {
	n.mu.RLock()
	p, closed := n.peers[node], n.closed
	n.mu.RUnlock()
	if p != nil || closed {
		return p
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil
	}
	if p := n.peers[node]; p != nil {
		return p
	}
	p = &peer{
		control: newSendQueue(n, node, transport.QueueControl, controlBytes),
		data:    newSendQueue(n, node, transport.QueueData, dataBytes),
		window:  &sendWindow{all: &n.inWindows},
		stop:    make(chan struct{}),
	}
	n.peers[node] = p
	n.senders.Go(func() { p.control.run(p.stop) })
	n.senders.Go(func() { p.data.run(p.stop) })
	return p
}

// knownPeer returns nil unless this node sends to a node.
func (n *Net) knownPeer(node string) *peer {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.peers[node]
}

// allPeers returns a copy of the peers, by node.
func (n *Net) allPeers() map[string]*peer {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return maps.Clone(n.peers)
}

// ForgetNode ends the queues to a node that has left the cluster, and drops their messages. A later message
// starts new ones.
func (n *Net) ForgetNode(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[node]; p != nil {
		delete(n.peers, node)
		close(p.stop)
	}
}
