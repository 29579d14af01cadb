package workload

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

// The names of these batches in a Tally.
const setManyCall, swapManyCall, incrementManyCall = "set-many", "swap-many", "incr-many"

// updates has the batches with a result for each key, which the Redis protocol lacks.
type updates interface {
	CompareAndSwapMany(ctx context.Context, swaps []kv.Swap) ([]kv.SwapResult, error)
	IncrementMany(ctx context.Context, increments []kv.Increment) ([]kv.IncrementResult, error)
}

func (r Route) updates() updates {
	if r.http != nil {
		return r.http
	}
	return r.Bucket
}

// CheckBatches returns an error unless at least minOK batches of swaps, and as many of increments, have succeeded.
// Their rate of success must also be at least 3/4 of that of set-many, which meets the same faults.
func (t *Tally) CheckBatches(minOK int) (summary string, err error) {
	const minSample = 200 // a single outage can fail fewer calls
	setsOK, sets := t.successes(setManyCall)
	var parts []string
	for _, name := range []string{swapManyCall, incrementManyCall} {
		ok, calls := t.successes(name)
		want := minOK
		if calls >= minSample {
			want = max(want, calls*setsOK/max(sets, 1)*3/4)
		}
		part := fmt.Sprintf("%d of %d %s calls succeeded", ok, calls, name)
		if ok < want {
			return "", fmt.Errorf("%w: %s, want at least %d", errVacuous, part, want)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", and "), nil
}

// prepareSwaps reads the versions of keys, one after the other, and returns swaps that replace their values.
func (w *worker) prepareSwaps(ctx context.Context, via Route, keys []string) ([]kv.Swap, []check.Operation, error) {
	swaps, operations := make([]kv.Swap, len(keys)), make([]check.Operation, len(keys))
	for i, key := range keys {
		read, err := w.getVersion(ctx, via, key)
		if err != nil {
			return nil, nil, err
		}
		operations[i] = check.Operation{Kind: check.Swap, Key: key, Found: read.Found, Expect: read.Value, Value: w.newValue()}
		swaps[i] = kv.Swap{Key: key, Version: read.Version, Value: []byte(operations[i].Value)}
	}
	return swaps, operations, nil
}

// swapMany sends swaps as one batch. It has a timeout of its own, like set-many: on a busy cluster,
// the reads before it would leave it too little time.
func (w *worker) swapMany(ctx context.Context, via Route, swaps []kv.Swap, operations []check.Operation) error {
	ctx, cancel := w.withTimeout(ctx)
	defer cancel()
	call := w.history.Now()
	results, err := via.updates().CompareAndSwapMany(ctx, swaps)
	for i, r := range results {
		operations[i].Version = r.Version
		if errors.Is(r.Err, kv.ErrConflict) {
			operations[i].Kind = check.Conflict
		}
	}
	return w.hasWritten(swapManyCall, via, call, err, operations)
}

// incrementMany increments counters with one batch.
func (w *worker) incrementMany(ctx context.Context, via Route, keys []string) error {
	increments, operations := make([]kv.Increment, len(keys)), make([]check.Operation, len(keys))
	for i, key := range keys {
		increments[i] = kv.Increment{Key: key, Delta: w.rand.Int64N(200) - 100}
		operations[i] = check.Operation{Kind: check.Increment, Key: key, Delta: increments[i].Delta}
	}
	call := w.history.Now()
	results, err := via.updates().IncrementMany(ctx, increments)
	for i, r := range results {
		if r.Err == nil {
			operations[i].Value = strconv.FormatInt(r.Sum, 10)
		} else if err == nil {
			return fmt.Errorf("increment-many of %s: %w", keys[i], r.Err)
		}
	}
	return w.hasWritten(incrementManyCall, via, call, err, operations)
}

// addOne starts an increment by 1. With inBatch, it uses a batch of two steps.
func addOne(ctx context.Context, one *caller, key string, inBatch bool) (err error) {
	if inBatch {
		_, err = one.route.Bucket.IncrementMany(ctx, []kv.Increment{{Key: key, Delta: 3}, {Key: key, Delta: -2}})
	} else {
		_, err = one.route.Bucket.Increment(ctx, key, 1)
	}
	return err
}
