package coalesce

import (
	"context"
	"sync"
	"time"
)

const (
	// linger is how long a wave waits for the callers of the previous one. Shorter timers take as long in
	// an idle process.
	linger = time.Millisecond
	// enoughTenths is how many of the expected callers a wave waits for: some may have stopped calling.
	enoughTenths = 9
)

// Part is what a call has for one key.
type Part[K comparable, In any] struct {
	Key K
	In  In
}

// Waves runs calls that have parts for several keys. Its fields must not change after the first call.
type Waves[K comparable, In any] struct {
	// Run runs the parts that the calls of a wave have for one key, and leaves the results in them.
	Run     func(ctx context.Context, key K, in []In)
	Few     int           // number of callers that do not wait for each other
	MaxWait time.Duration // maximum time that a call waits for its wave to begin

	mu       sync.Mutex   // guards the fields below, and everything that they refer to
	callers  int          // number of callers in Do
	expected int          // the most callers that were in last and next together
	last     *wave[K, In] // the newest wave that has begun; nil at first
	next     *wave[K, In] // nil if no call waits
}

// wave is a set of calls whose runs begin together.
type wave[K comparable, In any] struct {
	runs    map[K]*waveRun[In] // nil once they have begun
	running int                // runs in progress
	callers int
	present int // callers that wait for a run, and whose context has not ended

	due    time.Time // when it begins at the latest
	timer  *time.Timer
	ctx    context.Context
	cancel context.CancelCauseFunc
	why    error // why the last caller was dismissed
}

// waveRun is what a wave has for one key.
type waveRun[In any] struct {
	in      []In
	callers []*caller // the caller of each In
}

type caller struct {
	left    int           // parts that have not been run yet
	present bool          // counts in wave.present
	done    chan struct{} // closed when left is 0
}

// Do runs a call. If there are few callers, it calls alone. Otherwise it calls parts, which must return at
// least one, and returns when all of them have been run, even if ctx ends first.
func (w *Waves[K, In]) Do(ctx context.Context, alone func(), parts func() []Part[K, In]) {
	defer w.leave()
	if w.enter() {
		alone()
		return
	}
	v, c := w.join(parts())
	select {
	case <-c.done:
	case <-ctx.Done():
		w.mu.Lock()
		v.dismiss(c, context.Cause(ctx))
		w.mu.Unlock()
		<-c.done
	}
}

// enter counts a caller, and reports whether it is one of few. The first callers that return after a large
// wave are not.
func (w *Waves[K, In]) enter() (few bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.callers++
	return max(w.callers, w.expected) <= w.Few
}

func (w *Waves[K, In]) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.callers--
}

// join adds a call to the next wave.
func (w *Waves[K, In]) join(parts []Part[K, In]) (*wave[K, In], *caller) {
	c := &caller{left: len(parts), present: true, done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = w.newWave()
	}
	v := w.next
	v.callers++
	v.present++
	for _, p := range parts {
		r := v.runs[p.Key]
		if r == nil {
			r = new(waveRun[In])
			v.runs[p.Key] = r
		}
		r.in, r.callers = append(r.in, p.In), append(r.callers, c)
	}
	active := v.callers
	if w.last != nil {
		active += w.last.present
	}
	w.expected = max(w.expected, active)
	w.beginIfComplete()
	return v, c
}

// newWave returns a wave that begins in time, whoever joins it. The caller holds mu.
func (w *Waves[K, In]) newWave() *wave[K, In] {
	v := &wave[K, In]{runs: make(map[K]*waveRun[In]), due: time.Now().Add(w.MaxWait)}
	v.ctx, v.cancel = context.WithCancelCause(context.Background())
	wait := w.MaxWait
	if w.idle() {
		wait = min(wait, linger)
	}
	v.timer = time.AfterFunc(wait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.next == v {
			w.begin()
		}
	})
	return v
}

// idle reports whether the last wave has ended. The caller holds mu.
func (w *Waves[K, In]) idle() bool { return w.last == nil || w.last.running == 0 }

// beginIfComplete begins the next wave if it has nothing left to wait for. The caller holds mu.
func (w *Waves[K, In]) beginIfComplete() {
	if w.idle() && 10*w.next.callers >= enoughTenths*w.expected {
		w.begin()
	}
}

// begin begins the next wave. The caller holds mu.
func (w *Waves[K, In]) begin() {
	v := w.next
	v.timer.Stop()
	w.next = nil
	w.last = v
	w.expected = v.callers
	runs := v.runs
	v.running, v.runs = len(runs), nil
	v.cancelIfDeserted()
	for key, r := range runs {
		go w.run(v, key, r)
	}
}

func (w *Waves[K, In]) run(v *wave[K, In], key K, r *waveRun[In]) {
	w.Run(v.ctx, key, r.in)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range r.callers {
		c.left--
		if c.left == 0 {
			v.dismiss(c, context.Canceled)
			close(c.done)
		}
	}
	v.running--
	if v.running == 0 && v == w.last && w.next != nil {
		w.next.timer.Reset(min(linger, time.Until(w.next.due)))
		w.beginIfComplete()
	}
}

// dismiss records that a caller no longer needs the wave. The caller holds Waves.mu.
func (v *wave[K, In]) dismiss(c *caller, why error) {
	if !c.present {
		return
	}
	c.present, v.why = false, why
	v.present--
	v.cancelIfDeserted()
}

// cancelIfDeserted cancels a wave that nobody needs, unless callers can still join it. The caller holds Waves.mu.
func (v *wave[K, In]) cancelIfDeserted() {
	if v.present == 0 && v.runs == nil {
		v.cancel(v.why)
	}
}
