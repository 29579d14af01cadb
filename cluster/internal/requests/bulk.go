package requests

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Raft's log has no priorities: a small write waits until everything before it is replicated and applied.
// So while a node serves small writes, bulk writes wait here instead, and only enough of them to keep
// the disks busy are in the logs. Without small writes, nothing waits.
//
// All shards of a node share its disk and network, and so one window. A shard that cannot commit must not keep that
// window, so a command leaves it when it is overdue. Each shard also has a window of its own, which a command leaves
// only when it ends. That keeps the next commands of a stuck shard out of the node's window.

const (
	// smallBytes is the size up to which a write is small, and bulkBytes the size from which it is bulk.
	smallBytes, bulkBytes = 4 << 10, 32 << 10
	// smallLasts is how long bulk writes are limited after a small one.
	smallLasts = 2 * time.Second
	// bulkWindow is how many bytes of bulk writes a node proposes at a time, if it commits a small
	// write within windowTime. With a slower network or disk, the window is larger in proportion.
	bulkWindow = 128 << 10
	windowTime = time.Millisecond
	// overdueAfter is how many times as long as a small write, or as windowTime, a command may stay in the node's
	// window: far longer than a healthy shard takes to commit a full one.
	overdueAfter = 50
	// fastestLasts is how long the fastest small write counts, so that the window follows a slower network.
	fastestLasts = time.Minute
)

// bulkLimit lets small writes go ahead of bulk ones.
type bulkLimit struct {
	began     time.Time
	window    *semaphore.Weighted
	shards    sync.Map     // sharding.Shard → *semaphore.Weighted: the shard's own window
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

// enter waits until both windows have room for a command. Unless ctx ends first, the caller must call leave when
// the command has ended.
func (l *bulkLimit) enter(ctx context.Context, shard sharding.Shard, command []byte) (leave func(), err error) {
	small := max(time.Duration(l.fastest.Load()), windowTime)
	weight := min(int64(len(command))*int64(windowTime)/int64(small), bulkWindow)
	own := l.windowOf(shard)
	if err := own.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	if err := l.window.Acquire(ctx, weight); err != nil {
		own.Release(weight)
		return nil, err
	}
	overdue := time.AfterFunc(overdueAfter*small, func() { l.window.Release(weight) })
	return func() {
		if overdue.Stop() {
			l.window.Release(weight)
		}
		own.Release(weight)
	}, nil
}

func (l *bulkLimit) windowOf(shard sharding.Shard) *semaphore.Weighted {
	window, ok := l.shards.Load(shard)
	if !ok {
		window, _ = l.shards.LoadOrStore(shard, semaphore.NewWeighted(bulkWindow))
	}
	return window.(*semaphore.Weighted)
}

// propose is r.Propose, but proposes each command only when the windows have room for it.
func (l *bulkLimit) propose(ctx context.Context, r Replica, commands [][]byte) (wait func(context.Context) []wire.Result, err error) {
	results := make([]wire.Result, len(commands))
	proposed := 0
	var waiting sync.WaitGroup
	for i := range commands {
		leave, err := l.enter(ctx, r.Shard(), commands[i])
		if err != nil {
			break
		}
		waitOne, err := r.Propose(ctx, commands[i:i+1])
		if err != nil {
			leave()
			if proposed == 0 {
				return nil, err
			}
			break
		}
		proposed++
		waiting.Go(func() {
			defer leave()
			results[i] = wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeUnavailable, Detail: "not proposed"}
			copy(results[i:i+1], waitOne(ctx)) // there is no result if it was not proposed
		})
	}
	return func(context.Context) []wire.Result {
		waiting.Wait() // ends with ctx
		return results[:proposed]
	}, nil
}
