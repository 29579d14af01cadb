package requests

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// Raft's log has no priorities: a small write waits until everything before it is replicated and applied.
// So while a node serves small writes, bulk writes wait here instead, and only enough of them to keep
// the disks busy are in the logs. Without small writes, nothing waits.

const (
	// smallBytes is the size up to which a write is small, and bulkBytes the size from which it is bulk.
	smallBytes, bulkBytes = 4 << 10, 32 << 10
	// smallLasts is how long bulk writes are limited after a small one.
	smallLasts = 2 * time.Second
	// bulkWindow is how many bytes of bulk writes a node proposes at a time, if it commits a small
	// write within windowTime. With a slower network or disk, the window is larger in proportion.
	bulkWindow = 128 << 10
	windowTime = time.Millisecond
	// fastestLasts is how long the fastest small write counts, so that the window follows a slower network.
	fastestLasts = time.Minute
)

// bulkLimit lets small writes go ahead of bulk ones.
type bulkLimit struct {
	began     time.Time
	window    *semaphore.Weighted
	lastSmall atomic.Int64 // nanoseconds after began; 0 if there was none
	fastest   atomic.Int64 // the shortest duration of a recent small write
	fastestAt atomic.Int64 // nanoseconds after began
}

func newBulkLimit() *bulkLimit {
	return &bulkLimit{began: time.Now(), window: semaphore.NewWeighted(bulkWindow)}
}

// callBytes estimates the size of one call's share of a request. Small calls may share a request, each with
// its own commands.
func callBytes(q *wire.Request) (bytes int) {
	for i := range q.Parts {
		part := 0
		for _, c := range q.Parts[i].Commands {
			part += len(c)
		}
		bytes += part / max(1, len(q.Parts[i].Commands))
	}
	return bytes
}

// noteSmall records that a small write was applied. Lost updates do no harm.
func (l *bulkLimit) noteSmall(took time.Duration) {
	now := int64(time.Since(l.began)) + 1
	l.lastSmall.Store(now)
	if fastest := l.fastest.Load(); fastest == 0 || int64(took) < fastest || now-l.fastestAt.Load() > int64(fastestLasts) {
		l.fastest.Store(int64(took))
		l.fastestAt.Store(now)
	}
}

// applies reports whether bulk writes are limited now.
func (l *bulkLimit) applies() bool {
	last := l.lastSmall.Load()
	return last != 0 && time.Since(l.began)-time.Duration(last) < smallLasts
}

// weight returns the share of the window that a command takes.
func (l *bulkLimit) weight(command []byte) int64 {
	return min(int64(len(command))*int64(windowTime)/max(l.fastest.Load(), int64(windowTime)), bulkWindow)
}

// propose is r.Propose, but proposes each command only when the window has room for it.
func (l *bulkLimit) propose(ctx context.Context, r Replica, commands [][]byte) (wait func(context.Context) []wire.Result, err error) {
	results := make([]wire.Result, len(commands))
	proposed := 0
	var waiting sync.WaitGroup
	for i := range commands {
		weight := l.weight(commands[i])
		if l.window.Acquire(ctx, weight) != nil {
			break
		}
		waitOne, err := r.Propose(ctx, commands[i:i+1])
		if err != nil {
			if l.window.Release(weight); proposed == 0 {
				return nil, err
			}
			break
		}
		proposed++
		waiting.Go(func() {
			defer l.window.Release(weight)
			results[i] = wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: "not proposed"}
			copy(results[i:i+1], waitOne(ctx)) // there is no result if it was not proposed
		})
	}
	return func(context.Context) []wire.Result {
		waiting.Wait() // ends with ctx
		return results[:proposed]
	}, nil
}
