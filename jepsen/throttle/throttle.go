package throttle

import (
	"sync"
	"time"
)

const (
	// MaxOperationBytes is the size of the largest operation, as on AWS. A larger request counts as several.
	MaxOperationBytes = 256 << 10
	// burst is how much unused time a volume saves for later operations.
	burst = 100 * time.Millisecond
)

// Limits describes a volume. A field that is 0 sets no limit.
type Limits struct {
	BytesPerSecond      float64
	OperationsPerSecond float64
	Latency             time.Duration // of each request, besides its time in the queue
}

// GP3 returns the limits of an AWS gp3 volume with default settings.
func GP3() Limits {
	return Limits{BytesPerSecond: 125 << 20, OperationsPerSecond: 3000, Latency: 500 * time.Microsecond}
}

// Queue is the queue of one volume. Several goroutines may use it.
type Queue struct {
	limits Limits

	mu sync.Mutex // guards the fields below
	// The times at which the requests so far are within each limit.
	bytesDue, operationsDue time.Time
}

// NewQueue returns the queue of an idle volume.
func NewQueue(limits Limits) *Queue { return &Queue{limits: limits} }

// Add queues a request that arrives now, and returns how long it takes.
func (q *Queue) Add(now time.Time, bytes int) time.Duration {
	operations := max(1, (bytes+MaxOperationBytes-1)/MaxOperationBytes)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytesDue = advance(q.bytesDue, now, bytes, q.limits.BytesPerSecond)
	q.operationsDue = advance(q.operationsDue, now, operations, q.limits.OperationsPerSecond)
	return max(0, q.bytesDue.Sub(now), q.operationsDue.Sub(now)) + q.limits.Latency
}

// advance returns when a further amount is within a rate.
func advance(due, now time.Time, amount int, perSecond float64) time.Time {
	if perSecond == 0 {
		return now
	}
	if earliest := now.Add(-burst); due.Before(earliest) {
		due = earliest
	}
	return due.Add(time.Duration(float64(amount) * float64(time.Second) / perSecond))
}
