package background

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// activeFor is how long a task keeps its share after it could have continued.
	activeFor = 20 * time.Millisecond
	// savedTime is how much unused time a task may make up for, because timers fire late.
	savedTime = 5 * time.Millisecond
	// maxPause keeps a step that a stall has prolonged from stopping its task.
	maxPause = time.Second
)

// Budget paces the background work of one node. The zero value is ready for use, and delays nothing unless Run is running.
type Budget struct {
	latencies  [signals]histogram // the latencies in the current interval
	writeWork  atomic.Int64       // the Work of the last write that is not bulk work, up to ordinaryWork
	bulk       atomic.Bool        // a bulk call has ended in the current interval
	protecting atomic.Bool
	cores      atomic.Pointer[float64] // nil until they are measured

	mu      sync.Mutex // guards the fields below
	limiter limiter
	tasks   [taskCount]account
}

// account is the state of one task.
type account struct {
	stats   TaskStats
	urgency float64
	due     time.Time     // when its next step may begin
	worked  time.Duration // the duration of its steps in the current interval
	paused  time.Time     // when its last pause ends
}

// NoteCall records the latency of a call that is not bulk work. A large call may take longer, in proportion to its Work.
func (b *Budget) NoteCall(write bool, took, work time.Duration) {
	signal := reads
	if write {
		signal = writes
		b.writeWork.Store(int64(min(work, ordinaryWork)))
	}
	b.latencies[signal].add(time.Duration(float64(took) / max(float64(work)/float64(ordinaryWork), 1)))
}

// NoteTimer records how late a timer has fired.
func (b *Budget) NoteTimer(late time.Duration) { b.latencies[timers].add(late) }

// SetCores records how many cores the process really gets.
func (b *Budget) SetCores(cores float64) { b.cores.Store(&cores) }

func (b *Budget) availableCores() float64 {
	if cores := b.cores.Load(); cores != nil {
		return *cores
	}
	return float64(runtime.GOMAXPROCS(0))
}

// Scale returns the factor for a threshold of work: 1, or less on a node with under two cores.
func (b *Budget) Scale() float64 { return scaleOf(b.availableCores()) }

// NoteBulkCall records that the node is serving a bulk writer.
func (b *Budget) NoteBulkCall() { b.bulk.Store(true) }

// Protecting reports whether the node has a service, whose latency sets the limit.
func (b *Budget) Protecting() bool { return b.protecting.Load() }

// Spend accounts for a step that began at the given time and has just ended. It returns when the task may continue, or when
// ctx ends. The caller must hold no lock that clients need.
func (b *Budget) Spend(ctx context.Context, t Task, began time.Time) {
	if pause := b.Charge(t, time.Since(began)); pause > 0 {
		wait.For(ctx, pause)
	}
}

// Charge is Spend for a task that cannot block. It returns the pause.
func (b *Budget) Charge(t Task, took time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, a := time.Now(), &b.tasks[t]
	a.worked += took
	a.stats.Worked += took
	if !b.paces(t) {
		a.due = now
		return 0
	}
	span := float64(took) / b.workers(t, now)
	span -= a.urgency * max(span-float64(took), 0)
	began := max(a.due.Sub(now), -took-savedTime)
	pause := min(began+time.Duration(span), maxPause)
	a.due = now.Add(pause)
	if pause <= 0 {
		return 0
	}
	a.stats.Waited += max(pause-max(a.paused.Sub(now), 0), 0)
	a.paused = a.due
	return pause
}

// Paces reports whether a task is subject to the limit now.
func (b *Budget) Paces(t Task) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paces(t)
}

// paces is Paces for a caller that holds mu.
func (b *Budget) paces(t Task) bool {
	if b.tasks[t].urgency >= 1 {
		return false
	}
	return b.limiter.hasService || b.limiter.hasBulk() && policies[t].deferrable
}

// workers returns a task's part of the limit. The caller holds mu.
func (b *Budget) workers(t Task, now time.Time) float64 {
	total := 0.0
	for other := range taskCount {
		if other == t || now.Sub(b.tasks[other].due) < activeFor {
			total += policies[other].weight
		}
	}
	limit := b.limiter.limit()
	if policies[t].deferrable {
		limit = min(limit, b.limiter.cores*deferrableShare)
	}
	return max(limit*policies[t].weight/total, policies[t].minWorkers*scaleOf(b.limiter.cores))
}

// SetUrgency shortens a task's pauses by a fraction. From 1 on, the task does not pause.
func (b *Budget) SetUrgency(t Task, urgency float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks[t].urgency = max(urgency, 0)
}

// Run adjusts the limit until ctx ends.
func (b *Budget) Run(ctx context.Context) {
	for range wait.Every(ctx, interval) {
		b.endInterval()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limiter = limiter{} // pauses would only delay the shutdown
	b.protecting.Store(false)
}

func (b *Budget) endInterval() {
	s := sample{writeWork: time.Duration(b.writeWork.Load()), bulk: b.bulk.Swap(false), cores: b.availableCores()}
	for signal := range s.tails {
		s.tails[signal] = b.latencies[signal].takeTail()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for t := range b.tasks {
		a := &b.tasks[t]
		workers := float64(a.worked) / float64(interval)
		a.worked = 0
		a.stats.noteInterval(workers)
		s.workers += workers
		if Task(t) == BulkWrites {
			s.writers = workers
		}
		s.paused = s.paused || time.Since(a.paused) < interval
	}
	b.limiter.add(s)
	b.protecting.Store(b.limiter.hasService)
}
