package fsm

import (
	"cmp"
	"container/list"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/layout"
)

// Position tells how far a machine has applied its log.
type Position = layout.Position

// progress is a machine's published position, and the callers that wait for a later one.
type progress struct {
	position atomic.Pointer[Position]

	mu      sync.Mutex // guards waiting
	waiting list.List  // the *waiters, unordered: there are few, and each is checked once per batch
}

type waiter struct {
	index   uint64
	reached chan struct{}
}

// Position returns the machine's position. Everything up to there is visible to readers. It takes
// no lock.
func (p *progress) Position() Position { return *p.position.Load() }

// advance publishes a position and wakes the callers that waited for it.
func (p *progress) advance(to Position) {
	p.position.Store(&to)
	p.wake(to.Index)
}

// wakeAll wakes the callers that wait for a machine that has stopped.
func (p *progress) wakeAll() { p.wake(math.MaxUint64) }

func (p *progress) wake(upTo uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for el := p.waiting.Front(); el != nil; {
		next := el.Next()
		if w := el.Value.(*waiter); w.index <= upTo {
			p.waiting.Remove(el)
			close(w.reached)
		}
		el = next
	}
}

// Wait returns when the machine has applied index, or immediately if it already has. It fails if
// ctx or the store ends first, or the machine is damaged.
func (m *machine) Wait(ctx context.Context, index uint64) error {
	if m.Position().Index >= index {
		return nil
	}
	w := &waiter{index: index, reached: make(chan struct{})}
	m.mu.Lock()
	if m.Position().Index >= index { // advance publishes before it looks for waiters
		m.mu.Unlock()
		return nil
	}
	el := m.waiting.PushBack(w)
	m.mu.Unlock()

	if m.Damage() != nil { // it may have stopped before w was listed
		m.wakeAll()
	}
	var err error
	select {
	case <-w.reached:
		if m.Position().Index >= index {
			return nil
		}
		err = cmp.Or(m.Damage(), ErrDropped)
	case <-ctx.Done():
		err = ctx.Err()
	case <-m.store.done.Done():
		err = context.Cause(m.store.done)
	}
	m.mu.Lock()
	m.waiting.Remove(el) // does nothing if advance was first
	m.mu.Unlock()
	return fmt.Errorf("shard %d is at index %d, want %d: %w", m.shard, m.Position().Index, index, err)
}
