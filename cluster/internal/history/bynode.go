package history

import (
	"maps"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/sharding"
)

// The load of single nodes comes from the same reports as that of the cluster. It is not copied to
// a node that starts.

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
