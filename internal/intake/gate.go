package intake

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

var (
	// ErrOverloaded refuses a request because its queue keeps growing.
	ErrOverloaded = errors.New("requests arrive faster than this node can serve them")
	// ErrLeft drops a request whose caller has given up.
	ErrLeft = errors.New("the caller left before the node could begin the request")
)

// Class selects the queue of a request.
type Class int

const (
	// Small is for small requests of any port.
	Small Class = iota
	// Large is for large requests of Go clients. They have deadlines, by which the shards' own queues refuse them.
	Large
	// Upload is for large requests of HTTP and Redis clients, which have none, and cost much more to parse.
	Upload
	// Continuing is for work that was admitted before, such as the part of a call that another node coordinates.
	// It goes first and is never refused, because that would waste what the call has cost so far.
	Continuing
	classes
)

var bursts = [classes]int64{Small: burst, Large: largeBurst, Upload: largeBurst, Continuing: burst}

// ForSize returns c for a large request, and otherwise Small. A negative size is unknown.
func (c Class) ForSize(bytes int64) Class {
	if bytes < 0 || bytes >= largeBytes {
		return c
	}
	return Small
}

// Gate admits the requests of a node. It is safe for concurrent use.
type Gate struct {
	cores int
	// Simulations replace these to model the scheduler in virtual time. woken runs when a waiter has got its turn, and
	// begun when a request is admitted.
	pass, woken, begun func()

	unchecked [classes]atomic.Int64 // requests since the class was last found not to need its queue
	refused   atomic.Uint64
	turns     sync.WaitGroup // the turns of the current slice, which waiters hand on to each other

	mu         sync.Mutex // guards the fields below
	queues     [classes]queue
	window     window
	running    bool // run has not returned
	passBegan  time.Time
	sliceBegan time.Time
}

// New returns a Gate for the processors of this process.
func New() *Gate {
	return &Gate{cores: runtime.GOMAXPROCS(0), pass: pass, woken: func() {}, begun: func() {}}
}

// Refused returns how many requests have been refused or dropped.
func (g *Gate) Refused() uint64 { return g.refused.Load() }

// Enter waits until a request may begin, or returns ErrOverloaded or ErrLeft. The caller has left if ctx has ended, or if
// the connection of WithConn is closed.
func (g *Gate) Enter(ctx context.Context, class Class) error {
	var w *waiter
	if g.unchecked[class].Add(1) > bursts[class]*int64(g.cores) {
		w = g.join(class)
	}

	if w != nil {
		if err := g.await(ctx, &g.queues[class], w); err != nil {
			g.refused.Add(1)
			return err
		}
	}

	g.begun()
	return nil
}

// join adds a request to its queue, or returns nil if the processors keep up. It starts a pass if one is due. The request
// does not wait for that pass, so a light load is never delayed, even by busy background work.
func (g *Gate) join(class Class) *waiter {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, q := time.Now(), &g.queues[class]
	held := g.held(class, now)
	if !g.running && (held || now.Sub(g.passBegan) >= passEvery) {
		g.running, g.passBegan = true, now
		go g.run()
	}
	if !held && q.waiters.Len() == 0 && (!g.running || now.Sub(g.passBegan) < slowPass) {
		g.unchecked[class].Store(0)
		return nil
	}
	return q.push(now)
}

// await waits for a request's turn, and hands that on.
func (g *Gate) await(ctx context.Context, q *queue, w *waiter) (err error) {
	select {
	case err = <-w.verdict:
	case <-ctx.Done():
		g.mu.Lock()
		removed := q.remove(w)
		g.mu.Unlock()
		if removed {
			return ErrLeft
		}
		err = <-w.verdict
	}
	if err != nil {
		return err
	}
	g.woken()
	left := ctx.Err() != nil || time.Since(w.since) >= checkCallerAfter && ConnClosed(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.handOn()
	if left {
		return ErrLeft
	}
	q.begun++
	return nil
}

// held reports whether a class must wait although there may be processor time. The caller holds g.mu.
func (g *Gate) held(class Class, now time.Time) bool { return class == Upload && g.window.full(now) }

// run alternates passes and slices until nobody waits.
//
// A slice could begin a fixed number of requests, but their costs differ by a factor of thousands. Instead, it has a turn
// for each core. A request that gets a turn wakes the next one, which the scheduler runs only when a processor is free.
func (g *Gate) run() {
	for pause, more := time.Duration(0), true; more; pause, more = g.endSlice() {
		time.Sleep(pause)
		g.pass()
		g.beginSlice()
		g.turns.Wait()
	}
}

func (g *Gate) beginSlice() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sliceBegan = time.Now()
	if g.sliceBegan.Sub(g.passBegan) >= slowPass {
		g.window.lastBusy = g.sliceBegan
	}
	g.turns.Add(g.cores)
	for range g.cores {
		g.handOn()
	}
}

// handOn gives a turn to the next waiter, or ends it. Each class of new requests goes first for an equal part of the slice.
// The caller holds g.mu.
func (g *Gate) handOn() {
	now := time.Now()
	if elapsed := now.Sub(g.sliceBegan); elapsed < slice {
		first := Class(elapsed * time.Duration(Continuing) / slice)
		for _, class := range [...]Class{Continuing, first, (first + 1) % Continuing, (first + 2) % Continuing} {
			if q := &g.queues[class]; q.waiters.Len() > 0 && !g.held(class, now) {
				q.pop().verdict <- nil
				return
			}
		}
	}
	g.turns.Done()
}

// endSlice refuses what the queues cannot serve. It reports whether requests still wait, and how long to pause first.
func (g *Gate) endSlice() (pause time.Duration, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, pause := time.Now(), windowPause
	for class := range classes {
		q := &g.queues[class]
		if q.waiters.Len() == 0 {
			q.trend = trend{}
			g.unchecked[class].Store(0)
			continue
		}
		if class != Continuing {
			q.review(now)
		}
		if !g.held(class, now) {
			pause = 0
		}
		more = true
	}
	g.running, g.passBegan = more, now.Add(pause)
	return pause, more
}
