package admission

import (
	"container/list"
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
	// backlogWrites is the number of open writes up to which a delay means a slow shard or an
	// election, not too many callers.
	backlogWrites = 256
	// limitLasts is how long a limit stays after it was last set or reached.
	limitLasts = 2 * time.Second
	// failureLasts is how long a failure counts if no other write follows. The shard may have
	// recovered unnoticed.
	failureLasts = time.Minute
)

// Throttle is what a coordinator knows about the shards' capacity for writes. The zero value is
// ready for use, and it is safe for concurrent use.
type Throttle struct {
	shards   sync.Map                  // sharding.Shard → *shardLoad
	used     atomic.Pointer[time.Time] // when any limit was last set or reached
	backlogs atomic.Int64              // flows that have a backlog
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
	open    list.List // of *Ticket, oldest first
	bytes   int64     // of the open tickets
	limit   int64
	lowered time.Time // when a refusal last set the limit
	used    time.Time // when the limit was last set or reached
}

func (f *flow) limited(now time.Time) bool { return now.Sub(f.used) < limitLasts }

func (f *flow) hasBacklog() bool { return f.open.Len() > backlogWrites && f.bytes > backlogBytes }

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

// Active reports whether any shard has a limit or a backlog. Otherwise Admits need not be asked.
func (t *Throttle) Active() bool {
	used := t.used.Load()
	return t.backlogs.Load() > 0 || used != nil && time.Since(*used) < limitLasts
}

// Admits reports whether a new write may be sent to a shard. Writes that have begun don't ask.
func (t *Throttle) Admits(shard sharding.Shard, class Class) bool {
	s := t.lock(shard)
	defer s.mu.Unlock()
	f, now := &s.flows[class], time.Now()
	if f.bytes >= f.limit && f.limited(now) {
		t.renew(f)
		return false
	}
	return !f.hasBacklog() || now.Sub(f.open.Front().Value.(*Ticket).Began) <= maxDelay
}

// Ticket stands for the commands of one write for one shard, through all attempts and pauses.
type Ticket struct {
	Shard sharding.Shard
	Class Class
	Bytes int64
	Began time.Time

	element *list.Element // nil unless it is open
}

// Open counts a ticket until Close is called.
func (t *Throttle) Open(k *Ticket) {
	s := t.lock(k.Shard)
	defer s.mu.Unlock()
	f := &s.flows[k.Class]
	had := f.hasBacklog()
	k.element = f.open.PushBack(k)
	f.bytes += k.Bytes
	if !had && f.hasBacklog() {
		t.backlogs.Add(1)
	}
}

// Close ends a ticket, unless it has ended. committed says whether the shard has taken it.
func (t *Throttle) Close(k *Ticket, committed bool) {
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
	if had && !f.hasBacklog() {
		t.backlogs.Add(-1)
	}
	if committed {
		f.limit += k.Bytes / increaseShare
	}
}

// Refused records that an attempt was refused with kv.ErrBusy. The first refusal only stops the
// growth, so that a fixed set of callers survives a pause of the shard.
func (t *Throttle) Refused(k *Ticket) {
	s := t.lock(k.Shard)
	defer s.mu.Unlock()
	f := &s.flows[k.Class]
	if !k.Began.After(f.lowered) { // it says nothing about the current limit
		return
	}
	f.lowered = time.Now()
	limit := f.bytes
	if f.limited(f.lowered) {
		limit = min(limit, f.limit)
		limit -= limit / decreaseShare
	}
	f.limit = max(limit, minLimit)
	t.renew(f)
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
