package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/manykv/manykv/kv"
)

// incrementBySwap is Increment with a TTL for clusters before kv.IncrementForVersion. It uses
// compare-and-swap even for an existing key: that may expire just before a plain increment, which
// would create it again without a TTL.
func (b *Bucket) incrementBySwap(ctx context.Context, key string, delta int64) (int64, error) {
	var sum int64
	err := b.update(ctx, "increment", key, func(value []byte, found bool) (_ []byte, err error) {
		if !found {
			value = []byte("0")
		}
		if sum, err = addDecimal(value, delta); err != nil {
			return nil, notApplied("increment", key, err)
		}
		return strconv.AppendInt(nil, sum, 10), nil
	})
	return swapResult(sum, err)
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
