package raftlog

import (
	"fmt"
	"sync"
	"time"
)

// failStop runs the writes of one store until one fails or hangs; then it refuses all others with
// that first error. A failed sync is never retried, because the kernel may have dropped the pages
// and marked them clean.
type failStop struct {
	fatal  func(error)
	failed chan struct{} // closed by the first poison

	mu    sync.Mutex // guards the fields below
	err   error
	began time.Time     // the start of the write in progress; zero if there is none
	took  time.Duration // the duration of the last write
}

func newFailStop(fatal func(error)) *failStop {
	if fatal == nil {
		fatal = func(err error) { panic(err) }
	}
	return &failStop{fatal: fatal, failed: make(chan struct{})}
}

// guard runs one write. Its callers take turns. If the error is nil, the write succeeded and
// nothing failed or stalled before it returned.
func (f *failStop) guard(write func() error) error {
	if err := f.failure(); err != nil {
		return err
	}

	stop := f.watch()
	f.setBegan(time.Now())
	err := write()
	f.setBegan(time.Time{})
	stop()

	if err != nil {
		f.poison(err)
	}
	return f.failure()
}

// setBegan records the start of a write, or its end if began is zero.
func (f *failStop) setBegan(began time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if began.IsZero() {
		f.took = time.Since(f.began)
	}
	f.began = began
}

// times returns the age of the write in progress, or 0, and the duration of the last one.
func (f *failStop) times() (pending, last time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.began.IsZero() {
		pending = time.Since(f.began)
	}
	return pending, f.took
}

// SyncTimes returns the age of the oldest unfinished write of a node's log and votes, and the duration of the log's last
// write. It does not wait for the disk.
func SyncTimes(l *Log, v *Votes) (pending, last time.Duration) {
	pending, last = l.fail.times()
	voting, _ := v.fail.times()
	return max(pending, voting), last
}

// stallSteps is the number of timers that must fire during a write before the disk counts as broken. Just one would also fire
// after a pause of this whole process, such as a suspended machine, in which the write had no time.
const stallSteps = 10

// stallWatch waits for one write.
type stallWatch struct {
	f *failStop

	mu    sync.Mutex // guards the fields below
	timer *time.Timer
	fired int
	ended bool
}

// watch poisons the store after stallLimit unless stop is called before.
func (f *failStop) watch() (stop func()) {
	w := &stallWatch{f: f}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(stallLimit/stallSteps, w.step)
	return w.stop
}

func (w *stallWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.timer.Stop()
}

func (w *stallWatch) step() {
	w.mu.Lock()
	w.fired++
	stalled := !w.ended && w.fired == stallSteps
	if !w.ended && !stalled {
		w.timer.Reset(stallLimit / stallSteps)
	}
	w.mu.Unlock()
	if stalled {
		w.f.poison(fmt.Errorf("raftlog: write in progress for %v", stallLimit))
	}
}

// poison records err if it is the first failure, and calls fatal. It releases waiting callers
// first, because fatal may not return.
func (f *failStop) poison(err error) {
	f.mu.Lock()
	first := f.err == nil
	if first {
		f.err = err
		close(f.failed)
	}
	f.mu.Unlock()
	if first {
		f.fatal(err)
	}
}

func (f *failStop) failure() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}
