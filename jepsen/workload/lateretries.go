package workload

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// heldWrites is how many increments of unknown outcome a round begins with.
	heldWrites = 8
	// busyWrites is how many writes follow: far more than a session can have open.
	busyWrites = 3 * codec.MaxOpenCalls
	// busyCallers make them at each multiple of busyPace, so that they share log entries. Each has
	// at most one write of unknown outcome, so the client stays below the 256 that it keeps.
	busyCallers, busyPace = 32, 300 * time.Millisecond
	// busyTime ends a round's writes early, which leaves time to retry.
	busyTime = 2 * time.Minute
	// retryWindow is the documented time for which Client.Retry can settle a write.
	retryWindow = 5 * time.Minute
)

var errWrongRetry = errors.New("wrong result of Retry")

// LateRetries leaves increments unsettled while their client makes thousands of other writes.
// Client.Retry must then settle each of them, and apply none twice.
type LateRetries struct {
	Access

	ledger *Ledger
	keys   int // the number of counters so far; each is incremented once
	// late counts the increments that were settled after busyWrites, and repeated those among them
	// that had been applied before.
	late, repeated atomic.Int64
}

// heldWrite is a write with its first result.
type heldWrite struct {
	key   string
	began time.Time
	err   error
}

// retryFunc is Client.Retry.
type retryFunc func(ctx context.Context, failed error) (int64, error)

// NewLateRetries returns the task.
func NewLateRetries(access Access) *LateRetries {
	return &LateRetries{Access: access, ledger: NewLedger()}
}

// Run makes rounds on each route in turn, until running has ended and an applied write was retried.
func (l *LateRetries) Run(ctx, running context.Context) error {
	return l.each(ctx, 1, func(ctx context.Context, c *caller, _ int) error {
		for n := 0; running.Err() == nil || l.vacuous() != nil; n++ {
			if err := c.connect(ctx, n%(l.Nodes+1)-1); err != nil {
				return err
			}
			if err := errors.Join(l.round(ctx, running, c), context.Cause(ctx)); err != nil {
				return fmt.Errorf("via %s: %w", c.route.Name, err)
			}
		}
		return nil
	})
}

func (l *LateRetries) round(ctx, running context.Context, c *caller) error {
	busy, stop := context.WithTimeout(ctx, busyTime)
	defer stop()
	if l.vacuous() == nil { // otherwise the round is needed in full
		defer context.AfterFunc(running, stop)()
	}
	held, err := l.interrupt(ctx, busy, c)
	if err != nil {
		return err
	}
	var written atomic.Int64
	var callers errgroup.Group
	for i := range busyCallers {
		callers.Go(func() error {
			for ; busy.Err() == nil && written.Load() < busyWrites; awaitMultiple(running, busyPace) {
				if err := busyWrite(ctx, c, i); err == nil {
					written.Add(1)
				} else if !tolerated(err) {
					return err
				}
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		return err
	}
	for _, w := range held {
		reading, cancel := context.WithTimeout(ctx, longestCall)
		applied, _ := c.route.Bucket.Exists(reading, w.key) // after an error, it is not known to be applied
		cancel()
		outcome, err := l.retry(ctx, c.client.Retry, w)
		if err != nil {
			return fmt.Errorf("after %d other writes: %w", written.Load(), err)
		}
		if outcome != kv.OutcomeUnknown && written.Load() >= busyWrites {
			l.late.Add(1)
			if applied {
				l.repeated.Add(1)
			}
		}
	}
	return nil
}

// interrupt cancels increments midway, until heldWrites have an unknown outcome or busy ends.
func (l *LateRetries) interrupt(ctx, busy context.Context, c *caller) (held []heldWrite, _ error) {
	for len(held) < heldWrites && wait.For(busy, openPause) {
		began := time.Now()
		if err := unexplained(busyWrite(ctx, c, 0)); err != nil { // it shows how long a write takes
			return nil, err
		}
		took := min(time.Since(began), longestCall)
		l.keys++
		w := heldWrite{key: fmt.Sprint("counter-", l.keys), began: time.Now()}
		// The nodes would learn of a deadline, and might not begin the write.
		call, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Duration(c.rand.Float64()*float64(took)), cancel)
		_, w.err = c.route.Bucket.Increment(call, w.key, 1)
		cancel()
		if errors.Is(w.err, kv.ErrUnknown) {
			held = append(held, w)
			continue
		}
		if err := unexplained(w.err); err != nil {
			return nil, err
		}
		l.note(w.key, w.err)
	}
	return held, nil
}

// busyWrite sets a key, and settles the write at once.
func busyWrite(ctx context.Context, c *caller, i int) error {
	w := heldWrite{key: fmt.Sprint("busy-", i), began: time.Now()}
	w.err = within(ctx, longestCall, func(ctx context.Context) error { return c.route.Bucket.Set(ctx, w.key, nil) })
	_, err := w.settle(ctx, c.client.Retry)
	return err
}

// settle retries a write until its outcome is known. It may stay unknown only after retryWindow.
func (w heldWrite) settle(ctx context.Context, retry retryFunc) (value int64, err error) {
	for err = w.err; retryable(err) && wait.For(ctx, openPause); {
		attempt, cancel := context.WithTimeout(ctx, longestCall)
		value, err = retry(attempt, err)
		cancel()
	}
	age := time.Since(w.began)
	if errors.Is(err, kv.ErrInvalid) && (age < retryWindow || !errors.Is(err, kv.ErrUnknown)) {
		// The cause is not wrapped, because callers tolerate unknown outcomes.
		return 0, fmt.Errorf("%w: it gave up on key %s after %v: %s", errWrongRetry, w.key, age, err.Error())
	}
	return value, err
}

// retry settles an increment and records its outcome.
func (l *LateRetries) retry(ctx context.Context, retry retryFunc, w heldWrite) (kv.Outcome, error) {
	sum, err := w.settle(ctx, retry)
	if err == nil && sum != 1 {
		err = fmt.Errorf("%w: the sum of key %s is %d, want 1", errWrongRetry, w.key, sum)
	}
	if unexplained(err) != nil {
		return kv.OutcomeUnknown, err
	}
	return l.note(w.key, err), nil
}

// note records the outcome of an increment that returned err.
func (l *LateRetries) note(key string, err error) kv.Outcome {
	outcome := writeOutcomes(err, 1)[0]
	l.ledger.noteAll(outcome, kv.Pair{Key: key, Value: []byte("1")})
	return outcome
}

func (l *LateRetries) vacuous() error {
	if l.repeated.Load() == 0 {
		return fmt.Errorf("%w: %v; want at least one", errVacuous, l)
	}
	return nil
}

// Judge reads every counter.
func (l *LateRetries) Judge(ctx context.Context, route Route) error {
	_, err := l.ledger.Audit(ctx, route.Bucket)
	return errors.Join(err, l.vacuous())
}

// Done returns the number of acknowledged increments.
func (l *LateRetries) Done() int { return l.ledger.Acknowledged() }

func (l *LateRetries) String() string {
	return fmt.Sprintf("retries: %d increments settled after %d other writes, of which %d had been applied before",
		l.late.Load(), busyWrites, l.repeated.Load())
}
