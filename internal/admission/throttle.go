package admission

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/sharding"
)

const (
	// backlogWrites is the number of open writes up to which a delay means a slow shard or an
	// election, not too many callers.
	backlogWrites = 256
	// maxDelay is how long a backlog may wait before it must stop growing: longer than a flush or a
	// burst delays it.
	maxDelay = time.Second
	// headroomShare is the fraction of a fixed set of callers that may be between two calls.
	headroomShare = 16
	// peakPeriod is how long a burst raises a flow's limit: for one to two such periods.
	peakPeriod = 10 * time.Second
	// failureLasts is how long a failure counts if no other write follows. The shard may have
	// recovered unnoticed.
	failureLasts = time.Minute
)

// Throttle is what a coordinator knows about the shards' capacity for writes. The zero value is
// ready for use, and it is safe for concurrent use.
type Throttle struct {
	shards   sync.Map     // sharding.Shard → *shardLoad
	backlogs atomic.Int64 // flows that have a backlog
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
	open    list.List      // the open tickets (*Ticket), oldest first
	bytes   int64          // total size of the open tickets
	buckets map[uint64]int // how many of them each bucket has

	writes int64     // unfinished writes with a ticket here, even a closed one: their callers will return
	limit  int64     // the number of writes at which a delayed backlog admits no more
	peak   int64     // the highest limit that the current period has needed
	began  time.Time // when the current period began
}

// trackPeak raises the limit to fit the unfinished writes, and lets old peaks expire.
func (f *flow) trackPeak(now time.Time) {
	switch age := now.Sub(f.began); {
	case age >= 2*peakPeriod:
		f.limit, f.peak, f.began = 0, 0, now
	case age >= peakPeriod:
		f.limit, f.peak, f.began = min(f.limit, f.peak), 0, f.began.Add(peakPeriod)
	}
	needed := f.writes + f.writes/headroomShare
	f.limit, f.peak = max(f.limit, needed), max(f.peak, needed)
}

// isLight reports whether a bucket has less than half of an equal share of the open tickets, and no backlog of its own.
// Leaders serve its writes first.
func (f *flow) isLight(bucket uint64) bool {
	return f.buckets[bucket] < min(f.open.Len()/(2*len(f.buckets)), backlogWrites)
}

func (f *flow) hasBacklog() bool { return f.open.Len() > backlogWrites && f.bytes > backlogBytes }

// delayed reports whether there is a backlog whose first write has waited too long.
func (f *flow) delayed(now time.Time) bool {
	return f.hasBacklog() && now.Sub(f.open.Front().Value.(*Ticket).Began) > maxDelay
}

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

// Active reports whether any shard has a backlog. Otherwise Admits need not be asked.
func (t *Throttle) Active() bool { return t.backlogs.Load() > 0 }

// Admits reports whether a new write may be sent to a shard. Writes that have begun don't ask.
// Only a write's first attempt lowers the limit.
func (t *Throttle) Admits(shard sharding.Shard, bucket uint64, class Class, first bool) bool {
	s := t.lock(shard)
	defer s.mu.Unlock()
	f := &s.flows[class]
	if !f.delayed(time.Now()) || f.writes < f.limit || f.isLight(bucket) {
		return true
	}
	if first { // the load grows regardless of the answers, so let the backlog drain
		f.limit = max(f.limit-1, backlogWrites)
	}
	return false
}

// Ticket stands for the commands of one write for one shard, through all attempts and pauses.
type Ticket struct {
	Shard  sharding.Shard
	Bucket uint64
	Class  Class
	Bytes  int64
	Began  time.Time

	element *list.Element // nil unless it is open
}

// Begin opens the tickets of a write. End must follow.
func (t *Throttle) Begin(tickets []Ticket) {
	for i := range tickets {
		t.open(&tickets[i])
	}
}

// End ends a write, and closes its remaining tickets.
func (t *Throttle) End(tickets []Ticket) {
	for i := range tickets {
		k := &tickets[i]
		t.Close(k)
		s := t.lock(k.Shard)
		s.flows[k.Class].writes--
		s.mu.Unlock()
	}
}

func (t *Throttle) open(k *Ticket) {
	s := t.lock(k.Shard)
	defer s.mu.Unlock()
	f := &s.flows[k.Class]
	f.writes++
	if !f.delayed(k.Began) {
		f.trackPeak(k.Began)
	}
	had := f.hasBacklog()
	k.element = f.open.PushBack(k)
	f.bytes += k.Bytes
	if f.buckets == nil {
		f.buckets = make(map[uint64]int)
	}
	f.buckets[k.Bucket]++
	if !had && f.hasBacklog() {
		t.backlogs.Add(1)
	}
}

// Close ends a ticket, unless it has ended.
func (t *Throttle) Close(k *Ticket) {
	if k.element == nil {
		return
	}
	s := t.lock(k.Shard)
	defer s.mu.Unlock()
	f := &s.flows[k.Class]
	had := f.hasBacklog()
	f.open.Remove(k.element)
	k.element = nil
	f.bytes -= k.Bytes
	f.buckets[k.Bucket]--
	if f.buckets[k.Bucket] == 0 {
		delete(f.buckets, k.Bucket)
	}
	if had && !f.hasBacklog() {
		t.backlogs.Add(-1)
	}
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
