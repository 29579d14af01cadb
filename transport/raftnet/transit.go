package raftnet

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A follower says how long it has held a request. The rest of the response time is the transit time, which grows when
// entries queue for the network. Unlike the state of a socket, it shows that on any carrier, and behind a proxy.

const (
	// minQueueTime is the shortest wait that counts. Large messages take about that long to encrypt and decrypt.
	minQueueTime = 2 * time.Millisecond
	// latenessFactor relates the lateness of a node's timers to the time that a message waits for its processors.
	latenessFactor = 3
	// routeLifetime is how long the shortest transit time is remembered at least, since the route may become longer.
	routeLifetime = time.Minute
)

// transitMeter adds up the time in which entries to one node have waited for the network.
type transitMeter struct {
	mu       sync.Mutex
	shortest [2]time.Duration // in the current and the previous period
	began    time.Time        // the start of the current period
	counted  time.Time        // the end of the last wait
	waited   time.Duration
}

// noteTransit records the transit time of an answered request.
func (n *Net) noteTransit(target raft.ServerAddress, transit time.Duration) {
	node, _ := Node(target)
	if p := n.knownPeer(node); p != nil {
		p.transit.add(transit, minQueueTime+latenessFactor*(n.timerLateness()+p.record.timerLateness()))
	}
}

// add records a transit time. It ignores a wait up to noise.
func (m *transitMeter) add(transit, noise time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	switch age := now.Sub(m.began); {
	case age > 2*routeLifetime:
		m.shortest, m.began = [2]time.Duration{transit, transit}, now
	case age > routeLifetime:
		m.shortest, m.began = [2]time.Duration{transit, m.shortest[0]}, now
	default:
		m.shortest[0] = min(m.shortest[0], transit)
	}

	if wait := transit - min(m.shortest[0], m.shortest[1]); wait > noise {
		m.waited += min(wait, now.Sub(m.counted)) // messages that waited together count once
		m.counted = now
	}
}

func (m *transitMeter) take() (waited time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	waited, m.waited = m.waited, 0
	return waited
}

// TakeNetworkWait returns for how long, since its last call, entries have waited for this node's network. That is the
// second longest wait among the followers, since the longest may be due to that follower's own link.
func (n *Net) TakeNetworkWait() time.Duration {
	waits := []time.Duration{0, 0}
	for _, p := range n.allPeers() {
		waits = append(waits, p.transit.take())
	}
	slices.Sort(waits)
	return waits[len(waits)-2]
}
