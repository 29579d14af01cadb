package transfer

import (
	"sync"
	"time"
)

const (
	// queueDelay is how much longer than its fastest call a transfer lets calls take. The writes of
	// other clients wait in the same queues, so it is also what a transfer adds to their latency.
	queueDelay = 100 * time.Millisecond
	// minWindow is the size below which slow calls don't shrink a window: batches of large values
	// are slow without any queue.
	minWindow = 4
	// windowStep is what one call adds to a window or takes from it. A window therefore changes by
	// a quarter in a round trip.
	windowStep = 0.25
)

// window is the number of batches that a cluster can take at a time. Like LEDBAT (RFC 6817), it
// grows until calls wait in queues, and halves when a call fails because nodes are busy or don't
// answer. It needs no knowledge of the cluster: more nodes, or a longer way to them, let it grow
// further. It is safe for concurrent use.
type window struct {
	maxSize int

	mu      sync.Mutex // guards the fields below
	size    float64
	found   bool          // the cluster's limit has been met; until then, size doubles in each round trip
	fastest time.Duration // shortest duration of a successful call
	halved  time.Time
}

// newWindow returns a window of one batch, so that the first call finds no queue, and a refusal of
// all writes concerns no other batch.
func newWindow(maxSize int) *window { return &window{maxSize: maxSize, size: 1} }

func (w *window) batches() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return int(w.size)
}

// observe adapts the window to a call that has just ended.
func (w *window) observe(began time.Time, err error) {
	took := time.Since(began)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		if isTransient(err) && !began.Before(w.halved) { // calls that were in flight together fail for the same reason
			w.size = max(1, w.size/2)
			w.found = true
			w.halved = time.Now()
		}
		return
	}
	if w.fastest == 0 || took < w.fastest {
		w.fastest = took
	}
	switch {
	case took > w.fastest+queueDelay && w.size >= minWindow:
		w.size, w.found = max(minWindow, w.size-windowStep), true
	case w.found:
		w.size += windowStep
	default:
		w.size++
	}
	w.size = min(w.size, float64(w.maxSize))
}
