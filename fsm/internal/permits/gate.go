package permits

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/kv"
)

// ErrOverloaded refuses a read that the disk cannot serve in time.
var ErrOverloaded = fmt.Errorf("%w: reads that miss the cache arrive faster than the disk can serve them", kv.ErrBusy)

// gate is a weighted semaphore that recovers from overload. It serves waiters in order, as long as they get through
// in time; overload.go says what happens otherwise.
type gate struct {
	mu       sync.Mutex
	limit    share
	used     share
	waiting  list.List // of *waiter, in the order in which they will be served
	wanted   int64     // the permits of all waiters
	progress progress
	overload overload
	queued   streak // of readers that had to wait
}

// share is a part of what a gate limits. Permits stand for memory, and readers for requests to the disk.
type share struct{ permits, readers int64 }

// reader returns the share of one reader.
func reader(permits int64) share { return share{permits: permits, readers: 1} }

func (s share) plus(t share) share { return share{s.permits + t.permits, s.readers + t.readers} }

type waiter struct {
	permits   int64
	granted   chan struct{} // closed under gate.mu
	wentFirst bool          // it arrived during an overload

	// These fields are 0 if the caller has no deadline.
	timeout time.Duration // how long the caller can afford to wait
	maxWait time.Duration // when it is refused
}

// take adds a share to what is used, if it fits. The caller holds mu.
func (g *gate) take(s share) bool {
	sum := g.used.plus(s)
	if sum.permits > g.limit.permits || sum.readers > g.limit.readers {
		return false
	}
	g.used = sum
	return true
}

// tryAcquire overtakes no waiter.
func (g *gate) tryAcquire(s share) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting.Len() == 0 && g.take(s)
}

// acquire returns ErrOverloaded, or the error of ctx, unless it has acquired the permits of one reader.
func (g *gate) acquire(ctx context.Context, permits int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	w := &waiter{permits: permits, granted: make(chan struct{})}
	if deadline, ok := ctx.Deadline(); ok {
		w.timeout = timeoutUntil(deadline)
	}
	place := g.enter(w)
	var late <-chan time.Time
	if w.maxWait > 0 {
		timer := time.NewTimer(w.maxWait)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-w.granted:
		return nil
	case <-late:
		return g.leave(place, ErrOverloaded)
	case <-ctx.Done():
		return g.leave(place, ctx.Err())
	}
}

// enter adds a waiter, and sets its maxWait.
func (g *gate) enter(w *waiter) *list.Element {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.waiting.Len() == 0 {
		g.progress = progress{since: now}
	}
	if w.timeout > 0 && g.progress.timeFor(now, g.wanted, g.used.permits) > w.timeout {
		g.overload.confirm(now, w.timeout)
	}
	place := g.waiting.PushBack(w)
	g.wanted += w.permits
	w.maxWait = w.timeout
	w.wentFirst = g.overload.affects(now, w.timeout)
	if w.wentFirst {
		w.maxWait = g.overload.maxWait(now, w.timeout)
	}
	if w.wentFirst || w.timeout == 0 && now.Before(g.overload.until) {
		g.overtake(place)
	}
	g.grant()
	if g.waiting.Len() > 0 {
		g.queued.extend(now)
	}
	return place
}

// overtake moves the last waiter ahead of all that have a deadline. The others are the store's own reads, such as those
// of expiry. They are few, and nobody would repeat them. The caller holds mu.
func (g *gate) overtake(place *list.Element) {
	first := g.waiting.Front()
	for first != place && first.Value.(*waiter).timeout == 0 {
		first = first.Next()
	}
	g.waiting.MoveBefore(place, first)
}

// leave removes a waiter and returns why. It returns nil if the waiter has got its permits meanwhile.
func (g *gate) leave(place *list.Element, why error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := place.Value.(*waiter)
	select {
	case <-w.granted:
		return nil
	default:
	}
	g.waiting.Remove(place)
	g.wanted -= w.permits
	if errors.Is(why, ErrOverloaded) {
		g.overload.noteRefusal(time.Now(), w)
	}
	g.grant()
	return why
}

// release returns all permits of one reader.
func (g *gate) release(permits int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used = g.used.plus(share{permits: -permits, readers: -1})
	if invariant.Enabled && (g.used.permits < 0 || g.used.readers < 0) {
		invariant.Violated("more was released than acquired: %+v is in use", g.used)
	}
	g.grant()
}

// limitReaders does not wait for readers that exceed a lower limit.
func (g *gate) limitReaders(readers int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limit.readers = readers
	g.grant()
}

// grant serves waiters until the next one does not fit. The caller holds mu.
func (g *gate) grant() {
	for g.waiting.Len() > 0 {
		next := g.waiting.Front()
		w := next.Value.(*waiter)
		if !g.take(reader(w.permits)) {
			return
		}
		g.waiting.Remove(next)
		g.wanted -= w.permits
		g.progress.permits += w.permits
		close(w.granted)
	}
}
