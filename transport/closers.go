package transport

import "sync"

// closers tracks the goroutines that close connections. Unlike a sync.WaitGroup, it may grow from
// zero during a wait.
type closers struct {
	mu    sync.Mutex
	count int
	none  sync.Cond // signalled when count is 0
	over  bool      // set when wait has returned
}

// run starts f and returns true, or returns false if wait has already returned.
func (c *closers) run(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return false
	}
	c.count++
	go func() {
		f()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.count--
		if c.count == 0 {
			c.none.Broadcast()
		}
	}()
	return true
}

func (c *closers) wait() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.none.L = &c.mu
	for c.count > 0 {
		c.none.Wait()
	}
	c.over = true
}
