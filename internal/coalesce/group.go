package coalesce

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"
)

var (
	// ErrNotRun means that a call's context ended before its run began.
	ErrNotRun = errors.New("not run")
	// ErrLeft means that a call's context ended during a shared run, which continues for the other
	// callers.
	ErrLeft = errors.New("left a shared run")
)

// Group runs calls with the same key together. Its fields must not change after the first call.
type Group[K comparable, In, Out any] struct {
	// Run runs calls and returns an Out for each. own means that there is a single call, and that
	// the context is its caller's.
	Run    func(ctx context.Context, key K, in []In, own bool) ([]Out, error)
	AtOnce int // runs with a key that may be in progress before calls wait
	Full   int // total size at which waiting calls run without waiting any longer; 0: no limit
	// MaxWait returns the longest that a call waits while some runs are in progress. It must not block. nil: no limit.
	MaxWait func(key K, running int) time.Duration
	// Congested reports whether a second run with a key would only queue behind the first. It may be nil.
	Congested func(key K) bool
	// Caller returns who makes a call, or nil if runs need not wait for it. It may be nil, and requires MaxWait.
	Caller func(in In) *Caller

	mu     sync.Mutex // guards the fields below, and everything that they refer to
	queues map[K]*queue[In, Out]
	spare  []*queue[In, Out] // idle queues, kept because a lone caller needs a new one for each call
}

// queue holds the runs with one key.
type queue[In, Out any] struct {
	running  int // number of runs in progress
	answered int // how many of them only wait for their Callers
	awaited  int // the places, out of AtOnce, of the runs that waiting calls wait for
	age      int // incremented when calls stop waiting for the runs in progress
	next     *run[In, Out]
}

// ticket describes a run in progress.
type ticket struct {
	age, places int  // the queue's age when the run began, and what it added to queue.awaited
	answered    bool // set if it counts in queue.answered
}

// run is a set of calls that share a run, or wait for it.
type run[In, Out any] struct {
	calls   []*call[In, Out]
	size    int
	present int           // number of callers that have not left
	late    *time.Timer   // ends the wait after MaxWait; may be nil
	end     func()        // cancels the run; nil while it waits
	done    chan struct{} // closed when err and the out fields of the calls are set
	err     error
}

type call[In, Out any] struct {
	in     In
	size   int
	caller *Caller // may be nil
	out    Out
}

// Do runs a call, alone or together with others. It returns the error of Run, ErrNotRun or ErrLeft.
func (g *Group[K, In, Out]) Do(ctx context.Context, key K, in In, size int) (out Out, err error) {
	r, c, age := g.join(key, in, size)
	if r == nil {
		defer g.endOwn(key, ticket{age: age, places: 1}, in)
		all, err := g.Run(ctx, key, []In{in}, true)
		if err != nil {
			return out, err
		}
		return all[0], nil
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		if err := g.leave(key, r, c); err != nil {
			return out, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
	return c.out, r.err
}

// endOwn ends a run in its caller's goroutine.
func (g *Group[K, In, Out]) endOwn(key K, t ticket, in In) {
	if c := g.callerOf(in); g.awaitsAlone(key, c) {
		go g.endAfterCallers(key, g.noteAnswered(key, t), &call[In, Out]{caller: c})
		return
	}
	g.ended(key, t)
}

// awaitsAlone reports whether even a run of one call lasts until its Caller is done. Otherwise the fastest of a busy
// process's keys would get a run for nearly every call.
func (g *Group[K, In, Out]) awaitsAlone(key K, c *Caller) bool {
	return c != nil && c.calls > 1 && g.congested(key)
}

func (g *Group[K, In, Out]) callerOf(in In) *Caller {
	if g.Caller == nil {
		return nil
	}
	return g.Caller(in)
}

func (g *Group[K, In, Out]) congested(key K) bool { return g.Congested != nil && g.Congested(key) }

// join adds a call to the waiting ones. It returns nil if the call may run at once; then ended must
// be called after it.
func (g *Group[K, In, Out]) join(key K, in In, size int) (r *run[In, Out], c *call[In, Out], age int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	if q == nil {
		q = g.newQueue(key)
	}
	if q.next == nil && g.hasRoom(key, q) {
		return nil, nil, q.count(1)
	}
	if q.next == nil {
		q.next = g.newRun(key, q)
	}
	r, c = q.next, &call[In, Out]{in: in, size: size, caller: g.callerOf(in)}
	c.caller.addWaiting(1)
	r.calls = append(r.calls, c)
	r.present++
	r.size += size
	if g.Full > 0 && r.size >= g.Full {
		g.begin(key, q)
	}
	return r, c, 0
}

// count records that a run begins, and returns the queue's age. The caller holds Group.mu.
func (q *queue[In, Out]) count(places int) (age int) {
	q.running++
	q.awaited += places
	return q.age
}

// newQueue adds the queue of a key. The caller holds mu.
func (g *Group[K, In, Out]) newQueue(key K) *queue[In, Out] {
	if g.queues == nil {
		g.queues = make(map[K]*queue[In, Out])
	}
	if len(g.spare) == 0 {
		g.spare = append(g.spare, new(queue[In, Out]))
	}
	last := len(g.spare) - 1
	q := g.spare[last]
	g.spare = g.spare[:last]
	g.queues[key] = q
	return q
}

// newRun returns a run that waits for calls. The caller holds mu.
func (g *Group[K, In, Out]) newRun(key K, q *queue[In, Out]) *run[In, Out] {
	r := &run[In, Out]{done: make(chan struct{})}
	if g.MaxWait != nil {
		r.late = time.AfterFunc(g.MaxWait(key, q.running-q.answered), func() { g.hurry(key, r) })
	}
	return r
}

// takeNext closes the waiting run to further calls, and returns it. The caller holds Group.mu.
func (q *queue[In, Out]) takeNext() *run[In, Out] {
	r := q.next
	q.next = nil
	if r.late != nil {
		r.late.Stop()
	}
	return r
}

// hasRoom reports whether another run with a key may begin. The caller holds mu.
func (g *Group[K, In, Out]) hasRoom(key K, q *queue[In, Out]) bool {
	if g.congested(key) {
		return q.awaited == 0
	}
	return q.awaited < g.AtOnce
}

// begin runs the waiting calls. The caller holds mu.
func (g *Group[K, In, Out]) begin(key K, q *queue[In, Out]) {
	r := q.takeNext()
	ctx, end := context.WithCancel(context.Background())
	r.end = end
	for _, c := range r.calls {
		c.caller.addWaiting(-1)
	}
	places := 1
	if r.hasSeveralCallers() {
		places = g.AtOnce
	}
	go g.run(ctx, key, ticket{age: q.count(places), places: places}, r)
}

func (r *run[In, Out]) hasSeveralCallers() bool {
	return len(r.calls) > 1 && r.calls[0].caller != nil
}

func (g *Group[K, In, Out]) run(ctx context.Context, key K, t ticket, r *run[In, Out]) {
	defer r.end()
	in := make([]In, len(r.calls))
	for i, c := range r.calls {
		in[i] = c.in
	}
	out, err := g.Run(ctx, key, in, false)
	if r.hasSeveralCallers() || g.awaitsAlone(key, r.calls[0].caller) {
		defer g.endAfterCallers(key, g.noteAnswered(key, t), r.calls...)
	} else {
		g.ended(key, t)
	}
	r.err = err
	if err == nil {
		for i, c := range r.calls {
			c.out = out[i]
		}
	}
	close(r.done)
}

// noteAnswered records that a run only waits for its Callers.
func (g *Group[K, In, Out]) noteAnswered(key K, t ticket) ticket {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queues[key].answered++
	t.answered = true
	return t
}

// endAfterCallers ends a run once its callers are done. If it ended at once, callers in a loop would just miss the next
// run, and form two sets that take turns. That doubles the number of runs.
func (g *Group[K, In, Out]) endAfterCallers(key K, t ticket, calls ...*call[In, Out]) {
	for _, c := range calls {
		c.caller.await()
	}
	runtime.Gosched() // callers that are ready to run go first,
	runtime.Gosched() // and so do the goroutines that they start for their other keys
	g.ended(key, t)
}

// ended records that a run has ended, and begins the next one.
func (g *Group[K, In, Out]) ended(key K, t ticket) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	q.running--
	if t.answered {
		q.answered--
	}
	if t.age == q.age {
		q.awaited -= t.places
	}
	if q.next != nil && g.hasRoom(key, q) {
		g.begin(key, q)
	}
	if q.running == 0 {
		delete(g.queues, key)
		g.spare = append(g.spare, q)
	}
}

// hurry begins a run that has waited too long. From then on, later calls do not wait for the runs that are
// currently in progress either.
func (g *Group[K, In, Out]) hurry(key K, r *run[In, Out]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if q := g.queues[key]; q != nil && q.next == r {
		q.age++
		q.awaited = 0
		g.begin(key, q)
	}
}

// leave ends the wait of a call. It returns nil if the run has ended meanwhile.
func (g *Group[K, In, Out]) leave(key K, r *run[In, Out], c *call[In, Out]) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-r.done:
		return nil
	default:
	}
	r.present--
	if r.end == nil {
		r.calls = slices.DeleteFunc(r.calls, func(other *call[In, Out]) bool { return other == c })
		r.size -= c.size
		c.caller.addWaiting(-1)
		if r.present == 0 {
			g.queues[key].takeNext()
		}
		return ErrNotRun
	}
	if r.present == 0 {
		r.end()
	}
	return ErrLeft
}
