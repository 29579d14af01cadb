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
	// failureLasts is how long a failure counts if no other write follows. The shard may have
	// recovered unnoticed.
	failureLasts = time.Minute
)

// Throttle is what a coordinator knows about the shards' capacity for writes. The zero value is
// ready for use, and it is safe for concurrent use.
type Throttle struct {
	shards   sync.Map     // sharding.Shard → *shardLoad
	writes   atomic.Int64 // open writes, to any shards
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
	open  list.List // of *Ticket, oldest first
	bytes int64     // of the open tickets
	limit int64     // the value of Throttle.writes from which a delayed backlog admits no more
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
func (t *Throttle) Admits(shard sharding.Shard, class Class) bool {
	s := t.lock(shard)
	defer s.mu.Unlock()
	f := &s.flows[class]
	if !f.delayed(time.Now()) || t.writes.Load() < f.limit {
		return true
	}
	f.limit-- // the load grows regardless of the answers, so let the backlog drain
	return false
}

// Ticket stands for the commands of one write for one shard, through all attempts and pauses.
type Ticket struct {
	Shard sharding.Shard
	Class Class
	Bytes int64
	Began time.Time

	element *list.Element // nil unless it is open
}

// Begin opens the tickets of a write. End must follow.
func (t *Throttle) Begin(tickets []Ticket) {
	writes := t.writes.Add(1)
	for i := range tickets {
		t.open(&tickets[i], writes)
	}
}

// End ends a write, and closes its remaining tickets.
func (t *Throttle) End(tickets []Ticket) {
	t.writes.Add(-1)
	for i := range tickets {
		t.Close(&tickets[i])
	}
}

func (t *Throttle) open(k *Ticket, writes int64) {
	s := t.lock(k.Shard)
	defer s.mu.Unlock()
	f := &s.flows[k.Class]
	if !f.delayed(k.Began) {
		f.limit = max(f.limit, writes+writes/headroomShare)
	}
	had := f.hasBacklog()
	k.element = f.open.PushBack(k)
	f.bytes += k.Bytes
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
