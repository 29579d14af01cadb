package coordinator

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The time of a request has two causes, which sharing (share.go) must tell apart. Links and disks take the same time
// however many requests there are, so waiting for them gains nothing. Time in queues means that the node or the
// caller is the bottleneck, and fewer requests would shorten it. A shard's *distance* is the fastest recent answer
// for it. Whatever a request takes beyond the greatest distance of its shards counts as *queueing*.

const (
	// distanceLife is how long the fastest answer counts: routes change, and so do leaders.
	distanceLife = 30 * time.Second
	// nearDistance is the distance up to which shards count as equally near: that within a region.
	nearDistance = 10 * time.Millisecond
	// queueingWindow is roughly how many answers the average of the queueing covers.
	queueingWindow = 16

	// A call waits for others for at most waitFactor times the queueing.
	waitFactor = 3
	// minCongestion is more queueing than the size of a request or the jitter of a local network explains.
	minCongestion = time.Millisecond

	// A request is overdue after its distance and overdueFactor times the queueing.
	overdueFactor = 8
	// minReadTimeout is longer than a follower waits for its leader's entries, and than most pauses of a process.
	minReadTimeout = 30 * time.Millisecond
	// minWriteTimeout is longer than a slow sync. Sending a write twice costs a log entry.
	minWriteTimeout = 500 * time.Millisecond
)

// latencies has the recent times of one kind of request to one node. It is safe for concurrent use.
type latencies struct {
	minTimeout time.Duration
	queueing   atomic.Int64 // a moving average, in nanoseconds; written with mu held

	mu      sync.Mutex
	fastest []answerTime // by shard
}

// answerTime is how long an answer took. The zero value means that a shard's distance is unknown.
type answerTime struct {
	took time.Duration
	at   time.Time
}

// distance returns the greatest distance of the shards of some parts, and whether all are known.
func (l *latencies) distance(parts []*part) (distance time.Duration, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known = true
	for _, p := range parts {
		fastest := l.of(p.shard)
		distance = max(distance, fastest.took)
		known = known && !fastest.at.IsZero()
	}
	return distance, known
}

// of returns the fastest answer for a shard. The caller holds mu.
func (l *latencies) of(s sharding.Shard) *answerTime {
	for len(l.fastest) <= int(s) {
		l.fastest = append(l.fastest, answerTime{})
	}
	return &l.fastest[s]
}

// distanceClass is 0 for near shards, and rises by one each time that the distance doubles.
func distanceClass(distance time.Duration) int { return bits.Len64(uint64(distance / nearDistance)) }

// wait returns how long it is worth waiting for other calls: for the request in progress to leave the queues, and for its
// callers to get their other answers.
func (l *latencies) wait() time.Duration { return waitFactor * time.Duration(l.queueing.Load()) }

// congested reports whether the node or the caller is clearly the bottleneck.
func (l *latencies) congested() bool { return time.Duration(l.queueing.Load()) >= minCongestion }

// timeout returns the time after which a request for shards at a distance is overdue.
func (l *latencies) timeout(distance time.Duration) time.Duration {
	return distance + max(overdueFactor*time.Duration(l.queueing.Load()), l.minTimeout)
}

// note records the replies to a request. The distance of a shard that was not served becomes unknown.
func (l *latencies) note(replies []reply, began time.Time) {
	now := time.Now()
	took := now.Sub(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	var distance time.Duration
	ordinary := true // all shards were known, and have been served
	for _, r := range replies {
		for i := range r.Parts {
			p := &r.Parts[i]
			if p.Shard > sharding.ShardLimit { // the batch rejects such an answer
				return
			}
			fastest := l.of(p.Shard)
			ordinary = ordinary && isServed(p) && !fastest.at.IsZero()
			switch {
			case !isServed(p):
				*fastest = answerTime{}
			case took <= fastest.took || now.Sub(fastest.at) > distanceLife:
				*fastest = answerTime{took, now}
			}
			distance = max(distance, fastest.took)
		}
	}
	if ordinary {
		queueing := min(took, l.timeout(distance)) - distance // a single stall says little about the next request
		l.queueing.Add((int64(queueing) - l.queueing.Load()) / queueingWindow)
	}
}

// isServed reports whether a shard has answered a part. A leader that loses its majority accepts a write, but cannot tell its outcome.
func isServed(p *wire.PartAnswer) bool {
	return p.Status == wire.StatusServed && (len(p.Results) == 0 || p.Results[0].Outcome != kv.OutcomeUnknown)
}

// forget makes all distances unknown, after a request for which any shard may be to blame.
func (l *latencies) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.fastest)
}

// latencyTable has the latencies of all nodes. The zero value is ready for use.
type latencyTable struct {
	mu  sync.RWMutex
	all map[latencyKey]*latencies
}

// latencyKey names requests that take similar times.
type latencyKey struct {
	node  sharding.NodeID
	reads bool
	level kv.Level
}

// of returns the latencies of requests with a key.
func (t *latencyTable) of(key *shareKey) *latencies {
	kind := latencyKey{key.node, key.op.Reads(), key.level}
	t.mu.RLock()
	l := t.all[kind]
	t.mu.RUnlock()
	if l != nil {
		return l
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = make(map[latencyKey]*latencies)
	}
	if t.all[kind] == nil {
		t.all[kind] = &latencies{minTimeout: minWriteTimeout}
		if kind.reads {
			t.all[kind].minTimeout = minReadTimeout
		}
	}
	return t.all[kind]
}
