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
	// should keep in step (gather.go). It may be nil, and requires MaxWait and Caller.
	Gathers func(key K) bool
	// Caller returns who makes a call with such a key.
	Caller func(in In) *Caller
	// Congested reports whether a second run with such a key would only queue behind the first. It may be nil.
	Congested func(key K) bool

	mu        sync.Mutex // guards the fields below, and everything that they refer to
	queues    map[K]*queue[In, Out]
	spare     []*queue[In, Out] // idle queues, kept because a lone caller needs a new one for each call
	gathering gathering
}

// queue holds the runs with one key.
type queue[In, Out any] struct {
	running int // number of runs in progress
	awaited int // how many of them waiting calls wait for
	age     int // incremented when calls stop waiting for the runs in progress
	next    *run[In, Out]
	gathers bool
	stalled bool // set while its runs take so long that other keys don't wait for them
}

// ticket describes a run in progress.
type ticket struct {
	queueAge, gatheringAge int // the ages when it began
	calls, weight          int
	awaited                bool // set if it counts in gathering.awaited
}

// run is a set of calls that share a run, or wait for it.
type run[In, Out any] struct {
	calls   []*call[In, Out]
	size    int
	present int           // number of callers that have not left
	late    *time.Timer   // ends the wait after MaxWait; may be nil
	due     time.Time     // when late fires
	end     func()        // cancels the run; nil while it waits
	done    chan struct{} // closed when err and the out fields of the calls are set
	err     error
}

type call[In, Out any] struct {
	in     In
	size   int
	caller *Caller // nil unless its key gathers
	out    Out
}

// Do runs a call, alone or together with others. It returns the error of Run, ErrNotRun or ErrLeft.
func (g *Group[K, In, Out]) Do(ctx context.Context, key K, in In, size int) (out Out, err error) {
	r, c, t := g.join(key, in, size)
	if r == nil {
		defer func() { g.ended(key, t, err) }()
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
func (g *Group[K, In, Out]) join(key K, in In, size int) (r *run[In, Out], c *call[In, Out], t ticket) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	if q == nil {
		q = g.newQueue(key)
	}
	var caller *Caller
	if q.gathers {
		caller = g.Caller(in)
		if pauseEnded := g.gathering.noteCall(caller); pauseEnded {
			defer g.beginGathered() // after this call has joined
		}
	}
	if (q.next == nil || g.inStep(q)) && g.hasRoom(key, q, caller) {
		return nil, nil, g.count(q, 1, caller.weight())
	}
	if q.next == nil {
		q.next = g.newRun(key, q)
	}
	r, c = q.next, &call[In, Out]{in: in, size: size, caller: caller}
	if q.gathers {
		caller.mayWait(g.MaxWait(key, q.running))
		if caller.due.Before(r.due) {
			r.setDue(caller.due)
		}
	}
	r.calls = append(r.calls, c)
	r.present++
	r.size += size
	g.advance(key, q)
	if q.next == r && g.Full > 0 && r.size >= g.Full {
		g.begin(key, q)
	}
	return r, c, ticket{}
}

// count records that a run begins. The caller holds mu.
func (g *Group[K, In, Out]) count(q *queue[In, Out], calls, weight int) ticket {
	q.running++
	q.awaited++
	t := ticket{queueAge: q.age, gatheringAge: g.gathering.age, calls: calls, weight: weight}
	// During a pause, a full run begins early. Its callers may still wait for other keys.
	t.awaited = q.gathers && !q.stalled && (!g.inStep(q) || g.gathering.pause == nil)
	if t.awaited {
		g.gathering.awaited++
	}
	return t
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
	if q.gathers {
		g.gathering.waiting++
	}
	if g.MaxWait != nil {
		wait := g.MaxWait(key, q.running)
		r.late, r.due = time.AfterFunc(wait, func() { g.hurry(key, r) }), time.Now().Add(wait)
	}
	return r
}

func (r *run[In, Out]) setDue(due time.Time) {
	r.due = due
	r.late.Reset(time.Until(due))
}

// takeNext closes the waiting run to further calls, and returns it. The caller holds mu.
func (g *Group[K, In, Out]) takeNext(q *queue[In, Out]) *run[In, Out] {
	r := q.next
	q.next = nil
	if r.late != nil {
		r.late.Stop()
	}
	if q.gathers {
		g.gathering.waiting--
	}
	return r
}

func (g *Group[K, In, Out]) inStep(q *queue[In, Out]) bool {
	return q.gathers && !q.stalled && g.gathering.inStep()
}

// hasRoom reports whether another run with a key may begin by itself. c is nil for a run of waiting calls.
// The caller holds mu.
func (g *Group[K, In, Out]) hasRoom(key K, q *queue[In, Out], c *Caller) bool {
	switch {
	case g.inStep(q):
		return c != nil && c == g.gathering.opener && g.gathering.pause == nil
	case q.gathers && g.Congested != nil && g.Congested(key):
		return q.awaited == 0
	}
	return q.awaited < g.AtOnce
}

// begin runs the waiting calls. The caller holds mu.
func (g *Group[K, In, Out]) begin(key K, q *queue[In, Out]) {
	r := g.takeNext(q)
	weight := 0
	for _, c := range r.calls {
		weight += c.caller.weight()
	}
	ctx, end := context.WithCancel(context.Background())
	r.end = end
	go g.run(ctx, key, g.count(q, len(r.calls), weight), r)
}

func (g *Group[K, In, Out]) run(ctx context.Context, key K, t ticket, r *run[In, Out]) {
	defer r.end()
	in := make([]In, len(r.calls))
	for i, c := range r.calls {
		in[i] = c.in
	}
	out, err := g.Run(ctx, key, in, false)
	g.ended(key, t, err)
	r.err = err
	if err == nil {
		for i, c := range r.calls {
			c.out = out[i]
		}
	}
	close(r.done)
}

// ended records that a run has ended, and begins those that may follow.
func (g *Group[K, In, Out]) ended(key K, t ticket, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	q.running--
	if t.queueAge == q.age {
		q.awaited--
	}
	q.stalled = q.stalled && q.running > q.awaited
	if q.gathers {
		g.gathering.noteEnd(t)
	}
	if q.gathers && err == nil { // after an error, the callers will not return soon
		g.expect(key, t)
	}
	g.advance(key, q)
	g.forgetIfIdle(key, q)
}

// advance begins the waiting runs that have room after a change to a queue. The caller holds mu.
func (g *Group[K, In, Out]) advance(key K, q *queue[In, Out]) {
	if q.gathers && g.gathering.inStep() {
		g.beginGathered()
	}
	if q.next != nil && g.hasRoom(key, q, nil) {
		g.begin(key, q)
	}
}

// forgetIfIdle removes the queue of a key without calls. The caller holds mu.
func (g *Group[K, In, Out]) forgetIfIdle(key K, q *queue[In, Out]) {
	if q.running == 0 && q.next == nil {
		delete(g.queues, key)
		g.spare = append(g.spare, q)
	}
}

// hurry begins a run that has waited too long, and those that are in step with it. From then on, later calls
// do not wait for the runs that are currently in progress either.
func (g *Group[K, In, Out]) hurry(key K, r *run[In, Out]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	if q == nil || q.next != r {
		return
	}
	if g.inStep(q) {
		if due := r.firstDue(); time.Now().Before(due) {
			r.setDue(due)
			return
		}
		g.stopWaiting()
	}
	if q.next == r {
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
			q := g.queues[key]
			g.takeNext(q)
			g.forgetIfIdle(key, q)
		}
		return ErrNotRun
	}
	if r.present == 0 {
		r.end()
	}
	return ErrLeft
}
