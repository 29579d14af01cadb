package fsm

import (
	"maps"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/signal"
)

// An iterator keeps the memtables that existed when it was opened, even after they are flushed. On an
// overloaded node, reads take so long that together they would keep hundreds of MiB. So writes to Pebble
// wait for reads that have outlasted several flushes. Scans are exempt: they are few, and last minutes.

const (
	// outlastedFlushes is the number of flushes after which a read delays writes.
	outlastedFlushes = 2
	// readPatience is the longest that a write waits, so that a read that hangs does not stop the node.
	readPatience = 2 * time.Second
)

// openReads counts the reads that have an iterator.
type openReads struct {
	mu      sync.Mutex // guards the fields below; no other lock is taken inside it
	flushes uint64
	since   map[uint64]int // number of reads, by the value of flushes when they began
	waiting []signal.Flag
}

// begin records a read. Its result must be passed to end.
func (o *openReads) begin() (since uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since == nil {
		o.since = make(map[uint64]int)
	}
	o.since[o.flushes]++
	return o.flushes
}

func (o *openReads) end(since uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since[since]--; o.since[since] > 0 {
		return
	}
	delete(o.since, since)
	for _, w := range o.waiting {
		w.Raise()
	}
	o.waiting = nil
}

func (o *openReads) flushed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushes++
}

// awaitOld waits until no read has outlasted outlastedFlushes. After readPatience it forgets such reads.
func (o *openReads) awaitOld() {
	o.mu.Lock()
	defer o.mu.Unlock()
	var timeout <-chan time.Time
	for o.hasOld() {
		if timeout == nil {
			timeout = time.After(readPatience)
		}
		ended := signal.NewFlag()
		o.waiting = append(o.waiting, ended)
		o.mu.Unlock()
		select {
		case <-ended:
			o.mu.Lock()
		case <-timeout:
			o.mu.Lock()
			maps.DeleteFunc(o.since, func(since uint64, _ int) bool { return o.isOld(since) })
		}
	}
}

func (o *openReads) isOld(since uint64) bool { return o.flushes-since >= outlastedFlushes }

func (o *openReads) hasOld() bool {
	for since := range o.since {
		if o.isOld(since) {
			return true
		}
	}
	return false
}
