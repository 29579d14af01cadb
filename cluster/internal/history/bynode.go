package history

import (
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/sharding"
)

// The load of single nodes comes from the same reports as that of the cluster. It is too large for the snapshots that
// every join exchanges, so a node that has restored such a snapshot requests it from one peer.

// maxCopyBytes limits the answer to that request, which must arrive within a second or two. It is enough for an hour
// of about 100 nodes.
const maxCopyBytes = 4 << 20

// nodeStep is what one node served in one step.
type nodeStep struct {
	number int64
	load   []byte // encoded, which takes about a fifth of the memory of a Load
}

// keepLocked records a node's step, unless a later one is recorded, and removes its steps that are
// older than an hour.
func (h *Recorder) keepLocked(node sharding.NodeID, number int64, l *Load) {
	oldest := h.next - maxSteps
	steps, known := h.byNode[node]
	if !known {
		maps.DeleteFunc(h.byNode, func(_ sharding.NodeID, gone []nodeStep) bool { return gone[len(gone)-1].number < oldest })
	} else if steps[len(steps)-1].number >= number { // restore can make a step count as new again
		return
	}
	for len(steps) > 0 && steps[0].number < oldest {
		steps = steps[1:]
	}
	h.byNode[node] = append(steps, nodeStep{number, appendLoads([]byte{peer.WireVersion}, []Load{*l})})
}

// Request returns a message that asks a peer for the load of single nodes, or nil if this node does not need it. again
// is false once it is too late to restore anything.
func (h *Recorder) Request(self sharding.NodeID) (message []byte, again bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.lacksNodesLocked() {
		return nil, h.justStartedLocked()
	}
	return appendRequest(nil, self), true
}

// lacksNodesLocked reports whether the load of single nodes is missing, and can still be restored.
func (h *Recorder) lacksNodesLocked() bool { return h.onlyTotals && h.justStartedLocked() }

// Answer returns the answer to a Request, or nil if this node is still waiting for one itself.
func (h *Recorder) Answer() []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lacksNodesLocked() {
		return nil
	}

	p, _ := h.snapshotLocked()
	newest := h.next - 1
	size := 0
	for _, node := range slices.Sorted(maps.Keys(h.byNode)) {
		copied := nodeSnapshot{node: node}
		for _, s := range h.byNode[node] {
			if ago := newest - s.number; ago < maxSteps {
				copied.steps = append(copied.steps, nodeStep{ago, s.load})
				size += len(s.load)
			}
		}
		if len(copied.steps) > 0 && size <= maxCopyBytes {
			p.nodes = append(p.nodes, copied)
		}
	}
	return p.appendAnswer(nil)
}

// nodeSnapshot is the load of one node in a snapshot.
type nodeSnapshot struct {
	node  sharding.NodeID
	steps []nodeStep // oldest first, numbered by their positions in the snapshot; never empty
}

// restoreNodesLocked replaces the load of single nodes. newest is our number for the snapshot's first position.
func (h *Recorder) restoreNodesLocked(nodes []nodeSnapshot, newest int64) {
	clear(h.byNode)
	for _, n := range nodes {
		for _, s := range n.steps {
			h.byNode[n.node] = append(h.byNode[n.node], nodeStep{newest - s.number, s.load})
		}
	}
}

// LoadsOf is like Loads, for one node. It returns the same steps, so those that the node has not
// reported to this process are empty.
func (h *Recorder) LoadsOf(node sharding.NodeID) (steps []Load, ended time.Time) {
	steps, ended = h.Loads()
	clear(steps)
	newest := maxSteps + int64(ended.Sub(h.began).Round(h.step)/h.step) - 1
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.byNode[node] {
		if ago := newest - s.number; ago >= 0 && ago < int64(len(steps)) {
			steps[ago] = decodeLoads(peer.NewDecoder(s.load))[0]
		}
	}
	return steps, ended
}
