package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// retryAttempts and retryPause, which doubles, bound the retries of a call. Together with the
	// timeout of each attempt, they outlast an election or the restart of a node.
	retryAttempts = 6
	retryPause    = 250 * time.Millisecond
)

// Retry retries a call on transient errors.
func Retry(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	for failed := failures(0); ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := call(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if err = failed.retry(ctx, err); err != nil {
			return err
		}
	}
}

func isTransient(err error) bool {
	code := kv.CodeOf(err)
	return code == kv.CodeUnknown || code == kv.CodeUnavailable || code == kv.CodeBusy
}

// failures counts consecutive failures of a call.
type failures int

// retry waits until a call that failed with err should be repeated. If it should not, retry returns
// why the call failed.
func (n *failures) retry(ctx context.Context, err error) error {
	if !isTransient(err) {
		return err
	}
	*n++
	if *n == retryAttempts {
		return fmt.Errorf("after %d attempts: %w", *n, err)
	}
	if !wait.For(ctx, retryPause<<(*n-1)) {
		return err
	}
	return nil
}

// setter is a bucket to write to.
type setter interface {
	SetMany(ctx context.Context, pairs []kv.Pair) error
	ChangeMany(ctx context.Context, changes []kv.Change) error
}

// set applies changes that set or delete pairs.
func set(ctx context.Context, to setter, changes []kv.Change) error {
	if slices.ContainsFunc(changes, func(c kv.Change) bool { return c.Do == kv.ChangeDelete || c.TTL != 0 || c.Type != kv.TypeString }) {
		return to.ChangeMany(ctx, changes)
	}
	pairs := make([]kv.Pair, len(changes)) // every version of the cluster supports SetMany
	for i := range changes {
		pairs[i] = kv.Pair{Key: changes[i].Key, Value: changes[i].Value}
	}
	return to.SetMany(ctx, pairs)
}

// resender retries a failed write as the same write, so that it is applied only once.
type resender interface {
	Retry(ctx context.Context, failed error) (int64, error)
}

// retryingSetter writes to a bucket and retries transient errors. If the cluster has smaller limits
// for a batch, it writes smaller batches. If its disks are full, it waits.
type retryingSetter struct {
	to     setter
	cfg    Config  // with its defaults
	window *window // observes the calls
}

func (s retryingSetter) SetMany(ctx context.Context, pairs []kv.Pair) error {
	return halved(pairs, isTooLarge, func(pairs []kv.Pair) error {
		return awaitRoom(ctx, s.cfg, pairs, func(pairs []kv.Pair) error {
			return s.write(ctx, func(ctx context.Context) error { return s.to.SetMany(ctx, pairs) })
		})
	})
}

func (s retryingSetter) ChangeMany(ctx context.Context, changes []kv.Change) error {
	began := time.Now()
	return halved(changes, isTooLarge, func(changes []kv.Change) error {
		return awaitRoom(ctx, s.cfg, changes, func(changes []kv.Change) error {
			changes = aged(changes, time.Since(began))
			return s.write(ctx, func(ctx context.Context) error { return s.to.ChangeMany(ctx, changes) })
		})
	})
}

func isTooLarge(err error) bool { return errors.Is(err, kv.ErrTooLarge) }

// halved calls write with all items, and then with halves of them as long as rejected matches its error.
func halved[T any](items []T, rejected func(error) bool, write func([]T) error) error {
	err := write(items)
	half := len(items) / 2
	if half == 0 || !rejected(err) {
		return err
	}
	if err := halved(items[:half], rejected, write); err != nil {
		return err
	}
	return halved(items[half:], rejected, write)
}

// write sets pairs. A batch of unknown outcome is retried as the same write. If that is no longer
// possible, it is sent as a new write: setting the same pairs twice is harmless.
func (s retryingSetter) write(ctx context.Context, set func(context.Context) error) error {
	var failed error
	return Retry(ctx, s.cfg.Timeout, func(ctx context.Context) error {
		if batch, ok := errors.AsType[*kv.BatchError](failed); ok && batch.Call != 0 && s.cfg.Resend != nil {
			_, failed = s.cfg.Resend.Retry(ctx, failed)
			if !errors.Is(failed, kv.ErrInvalid) {
				return failed
			}
		}
		began := time.Now()
		failed = set(ctx)
		s.window.observe(began, failed)
		return failed
	})
}
