package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/memory"
)

const (
	// LargeBytes is the cost from which a command is large: its bytes outweigh a round of Raft.
	LargeBytes = 32 << 10
	// StallTime is how long a shard must commit none of its writes to count as stalled.
	StallTime = 5 * time.Second
	// overdueTime is how long it must do so to yield to other shards. It is shorter than the time for
	// which their coordinators retry kv.ErrBusy.
	overdueTime = 200 * time.Millisecond

	// smallWindow is the window for small proposals: enough for the batches of hundreds of callers.
	smallWindow = 1 << 20
	// overlapEvery is the commit time for which a shard gets another smallWindow, and may overlap
	// another partial round. With slow commits, waiting for a round costs more than it saves.
	overlapEvery = 5 * time.Millisecond

	// A write tolerates largeFactor times its own cost in Raft ahead of it, and at least
	// minLargeWindow, for each millisecond that a commit takes. That still keeps a disk busy.
	largeFactor, minLargeWindow = 32, 128 << 10
	// maxWindow bounds the wait of the first small write, which finds the window wide open.
	maxWindow = 16 << 20
	// windowsPerBudget bounds the memory that Raft holds for a shard that cannot commit.
	windowsPerBudget = 4

	// windowPeriod is how long a write narrows the window for large proposals.
	windowPeriod = 2 * time.Second
	// commitPeriod is how long the fastest commit counts, since the nearest follower may fail.
	commitPeriod = 30 * time.Second
)

// Class says whether a proposal is small or large.
type Class uint8

// The classes, in the order in which they are served.
const (
	Small Class = iota
	Large
	deferred // large, and measured only when it is first, because it touches so much
	classes
)

// ClassOf returns the class of some commands with a total cost.
func ClassOf(cost int64, commands int) Class {
	if cost >= LargeBytes*int64(commands) {
		return Large
	}
	return Small
}

// Scheduler divides a node's capacity for writes among the queues of its shards. It is safe for
// concurrent use.
type Scheduler struct {
	budget     *memory.Budget
	background *background.Budget
	usages     usages
	sharers    atomic.Int64 // queues that have large proposals
	bulkQueued atomic.Int64 // the cost of the bulk proposals that wait

	mu          sync.Mutex
	largeWindow recentMin[int64]
	turns       []turn // in the order of arrival
	granted     int    // turns[:granted] have begun
}

// NewScheduler returns a scheduler whose proposals take their memory from budget, and whose bulk writes are a task of work.
func NewScheduler(budget *memory.Budget, work *background.Budget) *Scheduler {
	return &Scheduler{
		budget: budget, background: work, usages: usages{byBucket: make(map[uint64]*usage)},
		largeWindow: recentMin[int64]{period: windowPeriod},
	}
}

// noteWrite narrows the window for large proposals to what a write of this cost tolerates.
func (s *Scheduler) noteWrite(now time.Time, cost int64, commit time.Duration) {
	milliseconds := max(1, float64(commit)/float64(time.Millisecond))
	tolerated := float64(max(largeFactor*cost, minLargeWindow)) * milliseconds
	s.mu.Lock()
	defer s.mu.Unlock()
	s.largeWindow.add(now, int64(tolerated))
}

// window returns the cost that one class of a shard may have in Raft.
func (s *Scheduler) window(now time.Time, class Class, commit time.Duration) int64 {
	limit := min(maxWindow, s.budget.MaxBytes/windowsPerBudget)
	if class == Small {
		return min(limit, smallWindow*int64(overlap(commit)))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if shared := s.largeWindow.get(now); shared > 0 {
		return min(limit, shared/max(1, s.sharers.Load()))
	}
	return limit
}

// overlap returns how many partial rounds a shard may have in Raft.
func overlap(commit time.Duration) int { return 1 + int(commit/overlapEvery) }

// recentMin is the minimum of the positive samples in the current period and the previous one.
type recentMin[T ~int64] struct {
	period            time.Duration
	began             time.Time // when the current period began
	current, previous T         // 0: no sample
}

func (m *recentMin[T]) add(now time.Time, sample T) {
	m.advance(now)
	m.current = minPositive(m.current, sample)
}

// get returns 0 if there is no recent sample.
func (m *recentMin[T]) get(now time.Time) T {
	m.advance(now)
	return minPositive(m.current, m.previous)
}

func (m *recentMin[T]) advance(now time.Time) {
	switch age := now.Sub(m.began); {
	case age >= 2*m.period:
		*m = recentMin[T]{period: m.period, began: now}
	case age >= m.period:
		*m = recentMin[T]{period: m.period, began: m.began.Add(m.period), previous: m.current}
	}
}

func minPositive[T ~int64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// stallClock tells whether a shard is stalled. Its leader has one, and so do coordinators, because
// a shard may have no leader.
type stallClock struct {
	since time.Time // zero while no commit is expected
}

// start records that a commit is expected, unless one already is.
func (c *stallClock) start(now time.Time) {
	if c.since.IsZero() {
		c.since = now
	}
}

func (c *stallClock) reset() { c.since = time.Time{} }

func (c *stallClock) elapsed(now time.Time) time.Duration {
	if c.since.IsZero() {
		return 0
	}
	return now.Sub(c.since)
}

func (c *stallClock) overdue(now time.Time) bool { return c.elapsed(now) >= overdueTime }

func (c *stallClock) stalled(now time.Time) bool { return c.elapsed(now) >= StallTime }
