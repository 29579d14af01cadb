package coalesce

import (
	"sync"
	"sync/atomic"
)

// Caller makes calls with different keys at the same time, and needs the results of all of them.
type Caller struct {
	calls   int
	waiting atomic.Int32 // the number of its calls whose runs have not begun
	active  sync.WaitGroup
}

// NewCaller returns a Caller that will make some calls. Its Done must be called.
func NewCaller(calls int) *Caller {
	c := &Caller{calls: calls}
	c.active.Add(1)
	return c
}

// Done reports that the caller has all its results, or has given up.
func (c *Caller) Done() { c.active.Done() }

// addWaiting changes the number of waiting calls. c may be nil.
func (c *Caller) addWaiting(n int32) {
	if c != nil {
		c.waiting.Add(n)
	}
}

// await waits for Done, unless the caller is itself waiting for a run to begin: two keys would then wait for each other.
func (c *Caller) await() {
	if c != nil && c.waiting.Load() == 0 {
		c.active.Wait()
	}
}
