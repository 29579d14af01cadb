package transfer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
)

// setter is a bucket to write to.
type setter interface {
	SetMany(ctx context.Context, pairs []kv.Pair) error
	ChangeMany(ctx context.Context, changes []kv.Change) error
}

// resender retries a failed write as the same write, so that it is applied only once.
type resender interface {
	Retry(ctx context.Context, failed error) (int64, error)
}

// Set applies changes that set or delete pairs, each at most once. It retries transient errors,
// waits while disks are full, and sends smaller batches if the cluster has lower limits. It is for
// Batch.Write.
func (s *Sender) Set(ctx context.Context, to setter, changes []kv.Change) error {
	_, err := s.write(ctx, to, changes)
	return err
}

// write is Set, and also returns the call that failed. A batch that is rejected for its content is
// halved, so that the failed call has only the pair at fault, and all pairs before it are stored.
func (s *Sender) write(ctx context.Context, to setter, changes []kv.Change) (*resend.Failure, error) {
	w := s.cfg.newWrite(ctx, to, changes)
	send := w.Send
	w.Send = func(positions []int) error {
		began := time.Now()
		err := send(positions)
		s.window.observe(began, err)
		return err
	}
	w.Divides = isRejected

	room := roomWait{cfg: s.cfg}
	var attempts failures
	w.Wait = func(failed error, progress bool) bool {
		if progress {
			attempts = 0
		}
		return room.pause(ctx, failed) || attempts.retry(ctx, failed) == nil
	}
	failure := w.Run()
	err := room.end(failure.Err())
	if attempts == retryAttempts {
		err = fmt.Errorf("after %d attempts: %w", attempts, err)
	}
	return failure, err
}

// isRejected reports whether a call was refused for its content.
func isRejected(err error) bool {
	code := kv.CodeOf(err)
	return code == kv.CodeTooLarge || code == kv.CodeInvalid
}

// newWrite returns a write whose calls have Config.Timeout each. It stops at the first error until
// the caller sets Wait or Divides.
func (c Config) newWrite(ctx context.Context, to setter, changes []kv.Change) resend.Write {
	began := time.Now()
	w := resend.Write{Op: "set-many", Size: len(changes)}
	w.Send = func(positions []int) error {
		picked := resend.Pick(changes, positions)
		if err := CheckChanges(c.Limits, picked); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		return set(ctx, to, aged(picked, time.Since(began)))
	}
	if c.Resend != nil {
		w.Settle = func(failed error) error {
			ctx, cancel := context.WithTimeout(ctx, c.Timeout)
			defer cancel()
			_, err := c.Resend.Retry(ctx, failed)
			return err
		}
	}
	return w
}

// set applies changes that set or delete pairs, with one call.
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

// minAge is the shortest wait that aged subtracts. Shards may expire pairs that much later anyway.
const minAge = 100 * time.Millisecond

// aged returns changes whose TTLs are shorter by the time that they have waited, so that pairs expire when they
// should.
func aged(changes []kv.Change, waited time.Duration) []kv.Change {
	if waited < minAge {
		return changes
	}
	changes = slices.Clone(changes)
	for i := range changes {
		if changes[i].TTL > 0 {
			changes[i].TTL = max(changes[i].TTL-waited, time.Millisecond)
		}
	}
	return changes
}
