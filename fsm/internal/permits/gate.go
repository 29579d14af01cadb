package permits

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/kv"
)

// overloadLasts is how long after a refusal a gate serves the newest waiter first.
const overloadLasts = time.Second

// ErrOverloaded refuses a read that has waited for half of its time.
var ErrOverloaded = fmt.Errorf("%w: reads that miss the cache arrive faster than the disk can serve them", kv.ErrBusy)

// gate is a weighted semaphore that recovers from overload. It serves waiters in order, as long as they get through
// in time. Otherwise the disk would work only for callers that are about to give up. So it refuses a waiter that
// has used half of its time, and then serves the newest first.
type gate struct {
	mu      sync.Mutex
	limit   share
	used    share
	waiting list.List // of *waiter, oldest first
	refused time.Time // when the last waiter was refused
	queued  streak    // of readers that had to wait
}

// share is a part of what a gate limits. Permits stand for memory, and readers for requests to the disk.
type share struct{ permits, readers int64 }

// reader returns the share of one reader.
func reader(permits int64) share { return share{permits: permits, readers: 1} }

func (s share) plus(t share) share { return share{s.permits + t.permits, s.readers + t.readers} }

type waiter struct {
	permits int64
	granted chan struct{} // closed under gate.mu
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
	var late <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok {
		timer := time.NewTimer(time.Until(deadline) / 2)
		defer timer.Stop()
		late = timer.C
	}
	w := &waiter{permits, make(chan struct{})}
	g.mu.Lock()
	place := g.waiting.PushBack(w)
	g.grant()
	if g.waiting.Len() > 0 {
		g.queued.extend(time.Now())
	}
	g.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-late:
		return g.leave(place, ErrOverloaded)
	case <-ctx.Done():
		return g.leave(place, ctx.Err())
	}
}

// leave removes a waiter and returns why. It returns nil if the waiter has got its permits meanwhile.
func (g *gate) leave(place *list.Element, why error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-place.Value.(*waiter).granted:
		return nil
	default:
	}
	g.waiting.Remove(place)
	if errors.Is(why, ErrOverloaded) {
		g.refused = time.Now()
	}
	g.grant()
	return why
}

// release returns all permits of one reader.
func (g *gate) release(permits int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used = g.used.plus(share{permits: -permits, readers: -1})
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
		if time.Since(g.refused) < overloadLasts {
			next = g.waiting.Back()
		}
		w := next.Value.(*waiter)
		if !g.take(reader(w.permits)) {
			return
		}
		g.waiting.Remove(next)
		close(w.granted)
	}
}
