package group

import (
	"context"
	"errors"
	"fmt"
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
	// Gathers reports whether runs with a key cost so much more than their calls that callers who call in a loop
	// should keep in step (gather.go). It may be nil, and requires MaxWait.
	Gathers func(key K) bool
	// Congested reports whether a second run with such a key would only queue behind the first. It may be nil.
	Congested func(key K) bool

	mu     sync.Mutex // guards the fields below, and everything that they refer to
	queues map[K]*queue[In, Out]
	score  int               // how reliably callers return after shared runs; see inStepScore
	spare  []*queue[In, Out] // idle queues, kept because a lone caller needs a new one for each call
}

// queue holds the runs with one key.
type queue[In, Out any] struct {
	running int // number of runs in progress
	awaited int // how many of them waiting calls wait for
	age     int // incremented when calls stop waiting for the runs in progress
	next    *run[In, Out]

	gathers bool
	gathering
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
	in   In
	size int
	out  Out
}

// Do runs a call, alone or together with others. It returns the error of Run, ErrNotRun or ErrLeft.
func (g *Group[K, In, Out]) Do(ctx context.Context, key K, in In, size int) (out Out, err error) {
	r, c, age := g.join(key, in, size)
	if r == nil {
		defer func() { g.ended(key, age, 1, err) }()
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

// join adds a call to the waiting ones. It returns nil if the call may run at once; then ended must
// be called after it.
func (g *Group[K, In, Out]) join(key K, in In, size int) (r *run[In, Out], c *call[In, Out], age int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	if q == nil {
		q = g.newQueue(key)
	}
	g.noteCall(q)
	if q.next == nil && g.hasRoom(key, q) {
		q.running++
		q.awaited++
		return nil, nil, q.age
	}
	if q.next == nil {
		q.next = g.newRun(key, q)
	}
	r, c = q.next, &call[In, Out]{in: in, size: size}
	r.calls = append(r.calls, c)
	r.present++
	r.size += size
	if g.Full > 0 && r.size >= g.Full || g.hasRoom(key, q) {
		g.begin(key, q)
	}
	return r, c, 0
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
	*q = queue[In, Out]{gathers: g.Gathers != nil && g.Gathers(key)}
	g.queues[key] = q
	return q
}

// newRun returns a run that waits for calls. The caller holds mu.
func (g *Group[K, In, Out]) newRun(key K, q *queue[In, Out]) *run[In, Out] {
	r := &run[In, Out]{done: make(chan struct{})}
	if g.MaxWait != nil {
		r.late = time.AfterFunc(g.MaxWait(key, q.running), func() { g.hurry(key, r) })
	}
	return r
}

// takeNext closes the waiting run to further calls, and returns it.
func (q *queue[In, Out]) takeNext() *run[In, Out] {
	r := q.next
	q.next = nil
	if r.late != nil {
		r.late.Stop()
	}
	return r
}

// hasRoom reports whether another run may begin. The caller holds mu.
func (g *Group[K, In, Out]) hasRoom(key K, q *queue[In, Out]) bool {
	switch {
	case g.inStep(q):
		return q.awaited == 0 && q.pause == nil
	case q.gathers && g.Congested != nil && g.Congested(key):
		return q.awaited == 0
	}
	return q.awaited < g.AtOnce
}

// begin runs the waiting calls. The caller holds mu.
func (g *Group[K, In, Out]) begin(key K, q *queue[In, Out]) {
	r := q.takeNext()
	q.running++
	q.awaited++
	ctx, end := context.WithCancel(context.Background())
	r.end = end
	go g.run(ctx, key, q.age, r)
}

func (g *Group[K, In, Out]) run(ctx context.Context, key K, age int, r *run[In, Out]) {
	defer r.end()
	in := make([]In, len(r.calls))
	for i, c := range r.calls {
		in[i] = c.in
	}
	out, err := g.Run(ctx, key, in, false)
	g.ended(key, age, len(in), err)
	r.err = err
	if err == nil {
		for i, c := range r.calls {
			c.out = out[i]
		}
	}
	close(r.done)
}

// ended records that a run of some calls has ended.
func (g *Group[K, In, Out]) ended(key K, age, calls int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	q.running--
	if age == q.age {
		q.awaited--
	}
	alone := calls == 1 && q.next == nil
	if err == nil && !alone && q.gathers { // after an error, the callers will not return soon
		g.expect(key, q, calls)
	}
	g.advance(key, q)
}

// advance begins the next run if it may, or forgets a key that is idle. The caller holds mu.
func (g *Group[K, In, Out]) advance(key K, q *queue[In, Out]) {
	switch {
	case q.next != nil && g.hasRoom(key, q):
		g.begin(key, q)
	case q.running == 0 && q.pause == nil:
		delete(g.queues, key)
		g.spare = append(g.spare, q)
	}
}

// hurry begins a run that has waited too long. From then on, later calls do not wait for the runs
// that are currently in progress either.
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
