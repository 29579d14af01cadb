package openreads

import (
	"maps"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// outlastedFlushes is the number of flushes after which a read delays writes.
	outlastedFlushes = 2
	// MaxWait is the longest that a write waits, so that a read that hangs does not stop the node.
	MaxWait = 2 * time.Second
)

// Tracker counts the reads that have an iterator. Its zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex // guards the fields below; no other lock is taken inside it
	flushes uint64
	since   map[uint64]int // number of reads, by the value of flushes when they began
	waiting []wait.Flag
	open    int // all reads, including those that AwaitOld has forgotten; counted only for an invariant
}

// Begin records a read. Its result must be passed to End.
func (t *Tracker) Begin() (since uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.since == nil {
		t.since = make(map[uint64]int)
	}
	if invariant.Enabled {
		t.open++
	}
	t.since[t.flushes]++
	return t.flushes
}

// End records that a read has closed its iterator.
func (t *Tracker) End(since uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if invariant.Enabled {
		t.checkEnd(since)
	}
	t.since[since]--
	if t.since[since] > 0 {
		return
	}
	delete(t.since, since)
	for _, w := range t.waiting {
		w.Raise()
	}
	t.waiting = nil
}

// checkEnd asserts that a read was open. Otherwise it would be counted as the end of another one.
func (t *Tracker) checkEnd(since uint64) {
	mayBeForgotten := since <= t.flushes && t.isOld(since)
	if t.open == 0 || t.since[since] == 0 && !mayBeForgotten {
		invariant.Violated("a read has ended that did not begin after %d flushes", since)
	}
	t.open--
}

// Flushed records a flush.
func (t *Tracker) Flushed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flushes++
}

// AwaitOld waits until no read has outlasted outlastedFlushes. After MaxWait it forgets such reads.
func (t *Tracker) AwaitOld() {
	t.mu.Lock()
	defer t.mu.Unlock()
	var timeout <-chan time.Time
	for t.hasOld() {
		if timeout == nil {
			timeout = time.After(MaxWait)
		}
		ended := wait.NewFlag()
		t.waiting = append(t.waiting, ended)
		t.mu.Unlock()
		select {
		case <-ended:
			t.mu.Lock()
		case <-timeout:
			t.mu.Lock()
			maps.DeleteFunc(t.since, func(since uint64, _ int) bool { return t.isOld(since) })
		}
	}
}

func (t *Tracker) isOld(since uint64) bool { return t.flushes-since >= outlastedFlushes }

func (t *Tracker) hasOld() bool {
	for since := range t.since {
		if t.isOld(since) {
			return true
		}
	}
	return false
}
