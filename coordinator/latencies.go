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
// for it, and a request's *delay* is what it takes beyond the greatest distance of its shards. Delay counts as *queueing*,
// except that a read over a long link may take twice its distance, because such links vary. A write's distance
// includes a sync, and says little about the link.

const (
	// distanceLife is how long the fastest answer counts: routes change, and so do leaders.
	distanceLife = 30 * time.Second
	// nearDistance is the distance up to which shards count as equally near: that within a region.
	nearDistance = 10 * time.Millisecond
	// queueingWindow is roughly how many answers the averages of delay and queueing cover.
	queueingWindow = 16

	// A call waits for others for at most waitFactor times the queueing.
	waitFactor = 6
	// localTime is what a read may take on a local network.
	localTime = time.Millisecond

	// A request is overdue after its distance and overdueFactor times the delay.
	overdueFactor = 8
	// minReadTimeout is longer than a follower waits for its leader's entries, and than most pauses of a process.
	minReadTimeout = 30 * time.Millisecond
	// minWriteTimeout is longer than a slow sync. Sending a write twice costs a log entry.
	minWriteTimeout = 500 * time.Millisecond
)

// latencies has the recent times of one kind of request to one node. It is safe for concurrent use.
type latencies struct {
	reads           bool
	minTimeout      time.Duration
	delay, queueing atomic.Int64 // moving averages, in nanoseconds; written with mu held

	silentSince atomic.Pointer[time.Time] // when a caller first gave up early after the last answer; nil if none has
	aloneUntil  atomic.Pointer[time.Time] // when requests may be shared again; nil if they may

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

// wait returns how long it is worth waiting for a request in progress to leave the queues.
func (l *latencies) wait() time.Duration {
	return waitFactor * max(time.Duration(l.queueing.Load()), 0)
}

// congested reports whether the node or the caller is clearly the bottleneck.
func (l *latencies) congested() bool { return time.Duration(l.queueing.Load()) >= localTime }

// timeout returns the time after which a request for shards at a distance is overdue.
func (l *latencies) timeout(distance time.Duration) time.Duration {
	return distance + max(overdueFactor*time.Duration(l.delay.Load()), l.minTimeout)
}

// usual returns the time within which the node answers most requests for some parts.
func (l *latencies) usual(parts []*part) time.Duration {
	distance, _ := l.distance(parts)
	return distance + 2*time.Duration(l.delay.Load()) + localTime
}

// noteSilence records that a caller has given up early, and returns for how long callers have done so without any answer.
func (l *latencies) noteSilence() time.Duration {
	if since := l.silentSince.Load(); since != nil {
		return time.Since(*since)
	}
	now := time.Now()
	l.silentSince.Store(&now)
	return 0
}

// endSilence records that the node has answered.
func (l *latencies) endSilence() {
	if l.silentSince.Load() != nil { // most answers need not write to shared memory
		l.silentSince.Store(nil)
	}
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
		delay := min(took, l.timeout(distance)) - distance // a single stall says little about the next request
		l.delay.Add((int64(delay) - l.delay.Load()) / queueingWindow)
		queueing := delay
		if l.reads && distance > localTime {
			queueing = delay - distance // may be negative, so that fast answers offset occasional slow ones
		}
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
		t.all[kind] = &latencies{reads: kind.reads, minTimeout: minWriteTimeout}
		if kind.reads {
			t.all[kind].minTimeout = minReadTimeout
		}
	}
	return t.all[kind]
}
