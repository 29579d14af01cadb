package fsm

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// lifecycle says whether a store may be used: it is open, has failed, or is closed.
type lifecycle struct {
	// failed ends with the first fatal error. done is its child, and ends with that error or with
	// ErrClosed. Both carry the cause.
	failed context.Context
	fail   context.CancelCauseFunc
	done   context.Context
	cancel context.CancelCauseFunc

	onFatal   func(error) // Config.Fatal
	failOnce  sync.Once   // reports only the first fatal error
	closeOnce sync.Once   // only the first Close has an effect
	closeErr  error       // what the first Close returned

	pebbleOpen atomic.Bool // engine.db is set
	ready      atomic.Bool // Open has succeeded

	// gate is held for reading by every call that uses Pebble, and for writing by Close: Pebble
	// panics if it is used during or after its Close.
	gate       sync.RWMutex
	background sync.WaitGroup // goroutines that Close waits for
}

func (l *lifecycle) begin(onFatal func(error)) {
	l.onFatal = onFatal
	l.failed, l.fail = context.WithCancelCause(context.Background())
	l.done, l.cancel = context.WithCancelCause(l.failed)
}

// acquire lets its caller use db until release. After Close or a fatal error it returns the reason.
func (l *lifecycle) acquire() error {
	l.gate.RLock()
	if l.done.Err() != nil {
		l.gate.RUnlock()
		return context.Cause(l.done)
	}
	return nil
}

func (l *lifecycle) release() { l.gate.RUnlock() }

// startOnce runs a task in the background with the gate held, unless it is running already.
func (l *lifecycle) startOnce(running *atomic.Bool, task func()) {
	if !l.ready.Load() || !running.CompareAndSwap(false, true) {
		return
	}
	l.background.Go(func() {
		defer running.Store(false)
		if l.acquire() == nil {
			defer l.release()
			task()
		}
	})
}

// fatal stops the store and reports err. Only the first call has an effect.
func (l *lifecycle) fatal(err error) {
	err = fmt.Errorf("fsm: %w", err)
	first := false
	l.failOnce.Do(func() {
		l.fail(err)
		first = true
	})
	if first {
		l.onFatal(err)
	}
}

// untilClosed returns a context that also ends with the store, because Close waits for calls in
// progress.
func (l *lifecycle) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(l.done, func() { cancel(context.Cause(l.done)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// whileOpen runs a long operation with the store acquired. Its context also ends with the store.
func (l *lifecycle) whileOpen(ctx context.Context, run func(context.Context) error) error {
	if err := l.acquire(); err != nil {
		return err
	}
	defer l.release()
	ctx, cancel := l.untilClosed(ctx)
	defer cancel()
	return run(ctx)
}
