package readindex

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/distance"
)

// A nearby peer gets one message at a time. The busier the nodes are, the more reads then share a message. On a long
// link, that would make a read wait for two round trips, so messages to a distant peer overlap.
//
// A late answer does not show which case it is, and more messages would only add to the load of a busy node. Two things
// tell distance from load: packets are acknowledged by the kernel, however busy the process is, and load makes response
// times vary. The first alone is not enough, because the kernel cannot see past a proxy, and takes minutes to forget a
// shorter route. A wrong estimate costs time or messages, but never safety.

const (
	// minSendInterval is how long reads are collected for an overlapping message: a tenth of a round trip between regions.
	minSendInterval = 4 * time.Millisecond
	// minDistance is the round trip below which overlapping would save too little time.
	minDistance = 2 * minSendInterval
	// maxSteadyLoad is the longest steady response time that load explains: on saturated processors, each of the two
	// processes polls the network every 10 ms.
	maxSteadyLoad = 25 * time.Millisecond
	// maxInFlight limits the unanswered messages to a peer. Only half are used while it answers in time.
	maxInFlight = 32
	// distanceSamples is the number of answers from which the distance is estimated anew.
	distanceSamples = 16
)

// sendInterval returns the time between overlapping messages.
func sendInterval(roundTrip time.Duration) time.Duration {
	return max(minSendInterval, roundTrip/(maxInFlight/2))
}

// distanceEstimate estimates how far away a peer is. It is safe for concurrent use.
type distanceEstimate struct {
	roundTrip atomic.Int64

	mu     sync.Mutex      // guards recent, and changes of roundTrip
	recent []time.Duration // the response times since the last estimate
}

// get returns the round trip to a distant peer, or 0 if the peer is not known to be distant.
func (d *distanceEstimate) get() time.Duration { return time.Duration(d.roundTrip.Load()) }

// add records a response time. network returns the round trip of packets, or 0 if it is unknown.
func (d *distanceEstimate) add(took time.Duration, network func() time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if took < minDistance {
		d.recent = d.recent[:0]
		d.roundTrip.Store(0)
		return
	}
	d.recent = append(d.recent, took)
	if len(d.recent) < distanceSamples {
		return
	}
	shortest, steady := distance.Of(d.recent)
	d.recent = d.recent[:0]
	var distant bool
	switch packets := network(); {
	case packets >= minDistance:
		distant = true
	case shortest <= maxSteadyLoad:
		distant = steady && packets == 0
	default:
		distant = steady || d.get() > 0 // a distant peer may also become busy
	}
	if distant {
		d.roundTrip.Store(int64(shortest))
	} else {
		d.roundTrip.Store(0)
	}
}
