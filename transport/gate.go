package transport

import (
	"cmp"
	"sync"

	"github.com/manykv/manykv/internal/memory"
)

// gate counts the requests in progress on all connections: their handlers, so that Close can wait
// for them, and their bytes.
type gate struct {
	bytes     memory.Budget  // requests being received or handled
	pollBytes memory.Budget  // the same for long polls
	answers   *memory.Budget // answers not yet written; may be bytes
	maxUnsent int64          // bytes of answers beyond which requests are refused

	mu      sync.Mutex
	running int           // running handlers
	shut    bool          // no more handlers may start
	idle    chan struct{} // closed once shut and running is 0
}

func newGate(budget int64, answers *memory.Budget, largestAnswer int) *gate {
	g := &gate{bytes: memory.Budget{MaxBytes: budget}, idle: make(chan struct{})}
	g.pollBytes.MaxBytes = budget / 4
	g.answers = cmp.Or(answers, &g.bytes)
	// Answers that had a reservation can briefly count twice, because handlers release it just before
	// they are charged. Others had none, and a single one must not stop the node.
	g.maxUnsent = 2*g.answers.MaxBytes + int64(largestAnswer)
	return g
}

// reserve takes n bytes of a budget for a request before the request is received. A request that
// is larger than the whole budget is admitted when nothing else is in progress; its size has
// already been checked against the message limit.
func (g *gate) reserve(budget *memory.Budget, n int64) bool {
	return !g.closed() && !g.congested() && budget.TakeOrExceed(n)
}

// congested reports whether so many answers wait to be sent that no request may add to them.
func (g *gate) congested() bool { return g.answers != &g.bytes && g.answers.Used() > g.maxUnsent }

// start admits a handler, unless the gate is closed. If it returns true, finish must follow.
func (g *gate) start() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		return false
	}
	g.running++
	return true
}

func (g *gate) finish() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.shut && g.running == 0 {
		close(g.idle)
	}
}

// close admits no more handlers and returns a channel that is closed when the last one finishes.
func (g *gate) close() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = true
	if g.running == 0 {
		close(g.idle)
	}
	return g.idle
}

func (g *gate) closed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shut
}
