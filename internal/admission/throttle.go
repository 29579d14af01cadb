package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/sharding"
)

const (
	// A limit falls by 1/decreaseShare after a refusal, and rises by 1/increaseShare of the bytes
	// that succeed. It rises slowly so that most round trips meet no refusal.
	decreaseShare, increaseShare = 2, 16
	// minLimit keeps a coordinator that sends little from being throttled for the load of others.
	minLimit = 128 << 10
	// limitLasts is how long a limit stays after it was last set or reached.
	limitLasts = 2 * time.Second
	// failureLasts is how long a failure counts if no other write follows. The shard may have
	// recovered unnoticed.
	failureLasts = time.Minute
)

// Throttle is what a coordinator knows about the shards' capacity for writes. The zero value is
// ready for use, and it is safe for concurrent use.
type Throttle struct {
	shards sync.Map                  // sharding.Shard → *shardLoad
	used   atomic.Pointer[time.Time] // when any limit was last set or reached
}

// shardLoad is a coordinator's view of one shard.
type shardLoad struct {
	mu     sync.Mutex // guards the fields below
	flows  [classes]flow
	stall  stallClock
	failed time.Time // when a write last failed
}

// flow is the writes of one class to one shard.
type flow struct {
	inFlight int64
	limit    int64
	lowered  time.Time // when a refusal last set the limit
	used     time.Time // when the limit was last set or reached
}

func (f *flow) limited(now time.Time) bool { return now.Sub(f.used) < limitLasts }

// lock returns the locked state of a shard.
func (t *Throttle) lock(shard sharding.Shard) *shardLoad {
	known, ok := t.shards.Load(shard)
	if !ok {
		known, _ = t.shards.LoadOrStore(shard, new(shardLoad))
	}
	s := known.(*shardLoad)
	s.mu.Lock()
	return s
}

// renew keeps the limit of a flow in force. The caller has locked its shard.
func (t *Throttle) renew(f *flow) {
	now := time.Now()
	f.used = now
	t.used.Store(&now)
}

// Active reports whether any shard has a limit. If none has, Admits need not be asked.
func (t *Throttle) Active() bool {
	used := t.used.Load()
	return used != nil && time.Since(*used) < limitLasts
}

// Admits reports whether a new write may be sent to a shard. Writes that have begun don't ask.
func (t *Throttle) Admits(shard sharding.Shard, class Class) bool {
	s := t.lock(shard)
	defer s.mu.Unlock()
	f := &s.flows[class]
	if f.inFlight < f.limit || !f.limited(time.Now()) {
		return true
	}
	t.renew(f)
	return false
}

// Part describes the commands of one write for one shard.
type Part struct {
	Shard sharding.Shard
	Class Class
	Bytes int64
}

// Begin records that a part is in flight. End must follow.
func (t *Throttle) Begin(p Part) {
	s := t.lock(p.Shard)
	defer s.mu.Unlock()
	s.flows[p.Class].inFlight += p.Bytes
}

// End records that a part is no longer in flight, and whether it was refused with kv.ErrBusy.
func (t *Throttle) End(p Part, sent time.Time, busy bool) {
	s := t.lock(p.Shard)
	defer s.mu.Unlock()
	f := &s.flows[p.Class]
	switch {
	case !busy:
		f.limit += p.Bytes / increaseShare
	case sent.After(f.lowered): // earlier parts say nothing about the current limit
		// The first refusal only stops the growth, so a fixed set of callers survives a pause.
		f.lowered = time.Now()
		limit := f.inFlight
		if f.limited(f.lowered) {
			limit = min(limit, f.limit)
			limit -= limit / decreaseShare
		}
		f.limit = max(limit, minLimit)
		t.renew(f)
	}
	f.inFlight -= p.Bytes
}

// Committed records that a shard has committed a write.
func (t *Throttle) Committed(shard sharding.Shard) {
	s := t.lock(shard)
	defer s.mu.Unlock()
	s.stall.reset()
}

// Failed records that a shard has not committed a write, and reports whether it is stalled.
func (t *Throttle) Failed(shard sharding.Shard) (stalled bool) {
	s := t.lock(shard)
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.failed) >= failureLasts {
		s.stall.reset()
	}
	s.failed = now
	s.stall.start(now)
	return s.stall.stalled(now)
}
