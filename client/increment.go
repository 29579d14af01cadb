package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// maxConflictPause caps the exponential backoff of callers that compete for a counter.
const maxConflictPause = 250 * time.Millisecond

// incrementBySwap is Increment with a TTL for clusters before kv.IncrementForVersion. It uses
// compare-and-swap even for an existing key: that may expire just before a plain increment, which
// would create it again without a TTL.
func (b *Bucket) incrementBySwap(ctx context.Context, key string, delta int64) (int64, error) {
	notApplied := func(err error) error {
		return &kv.BatchError{Op: "increment", Key: key, Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: err}
	}
	unlock, err := b.lockCounter(ctx, key)
	if err != nil {
		return 0, notApplied(err)
	}
	defer unlock()
	current := b.Reading(kv.Linearizable) // an outdated replica would make every swap conflict
	for pause := time.Millisecond; ; pause = min(2*pause, maxConflictPause) {
		items, err := current.Items(ctx, []string{key})
		if err != nil {
			return 0, notApplied(err)
		}
		sum, change := delta, kv.Change{Key: key, Check: true, Do: kv.ChangeSet, TTL: b.ttl}
		if old := items[0]; old != nil {
			change.Version, change.TTL = old.Version, kv.KeepTTL
			if sum, err = addDecimal(old.Value, delta); err != nil {
				return 0, notApplied(err)
			}
		}
		change.Value = strconv.AppendInt(nil, sum, 10)
		_, err = b.c.write.Change(ctx, b.id, []kv.Change{change})
		if kv.CodeOf(err) != kv.CodeConflict {
			return swapResult(sum, err)
		}
		if !wait.For(ctx, rand.N(pause)) {
			return 0, notApplied(fmt.Errorf("%w: others kept changing the key: %w", kv.ErrUnavailable, ctx.Err()))
		}
	}
}

// counterID identifies a counter in Client.counters.
type counterID struct {
	bucket uint64
	key    string
}

// lockCounter makes the callers of one client take turns, so that their swaps do not conflict.
func (b *Bucket) lockCounter(ctx context.Context, key string) (unlock func(), err error) {
	id, done := counterID{b.id, key}, make(chan struct{})
	for {
		other, held := b.c.counters.LoadOrStore(id, done)
		if !held {
			return func() {
				b.c.counters.Delete(id)
				close(done)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: waiting for other increments of the key: %w", kv.ErrUnavailable, ctx.Err())
		}
	}
}

// addDecimal adds to a stored number by the same rules as a shard.
func addDecimal(value []byte, delta int64) (int64, error) {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != string(value) {
		return 0, fmt.Errorf("%w: a value of %d bytes is not a decimal number of 64 bits", kv.ErrInvalid, len(value))
	}
	if (n+delta < n) != (delta < 0) {
		return 0, fmt.Errorf("%w: %d and %d overflow 64 bits", kv.ErrInvalid, n, delta)
	}
	return n + delta, nil
}

// sumError carries the sum of a failed swap to Client.Retry, since the shard returns a version.
type sumError struct {
	error
	sum int64
}

func (e sumError) Unwrap() error { return e.error }

// swapResult returns the result of an increment whose swap to sum has returned err.
func swapResult(sum int64, err error) (int64, error) {
	if err == nil {
		return sum, nil
	}
	batch, ok := errors.AsType[*kv.BatchError](err)
	if !ok {
		return 0, err
	}
	if kv.CodeOf(err) == kv.CodeConflict { // in Retry; callers of Increment don't expect conflicts
		batch.Err = fmt.Errorf("%w: another caller changed the key first", kv.ErrUnavailable)
	}
	if batch.Call != 0 {
		batch.Err = sumError{batch.Err, sum}
	}
	return 0, err
}
