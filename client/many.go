package client

import (
	"context"
	"errors"
	"slices"

	"github.com/manykv/manykv/kv"
)

// CompareAndSwapMany is CompareAndSwap for many keys, each on its own. It always returns one result
// for each swap, in the same order. A conflict is only reported there, and affects no other key. Swaps
// of the same key are tried in order, so of those that expect the same version, only the first can succeed.
//
// The error is nil if every swap has succeeded or met a conflict. Otherwise it is as for SetMany, and
// conflicts count as not applied. If outcomes are unknown, pass it to Client.Retry, which updates those
// results in the slice returned here.
func (b *Bucket) CompareAndSwapMany(ctx context.Context, swaps []kv.Swap) (results []kv.SwapResult, err error) {
	if len(swaps) == 0 {
		return nil, b.c.checkOpen()
	}
	ctx, call := b.begin(ctx, "compare-and-swap-many", len(swaps))
	defer call.end(&err)
	if err := checkTTL(b.ttl); err != nil {
		return slices.Repeat([]kv.SwapResult{{Err: err}}, len(swaps)), err
	}
	changes := make([]kv.Change, len(swaps))
	for i, s := range swaps {
		changes[i] = kv.Change{Key: s.Key, Check: true, Version: s.Version, Do: kv.ChangeSet, Value: s.Value, TTL: b.ttl}
	}
	results, err = withHandle(ctx, b, kv.Linearizable, func(handle uint64) ([]kv.SwapResult, error) {
		return b.conn.write.CompareAndSwapMany(ctx, handle, changes)
	})
	if results == nil { // the lookup has failed
		return slices.Repeat([]kv.SwapResult{{Err: err}}, len(swaps)), err
	}
	for i := 0; err != nil && i < len(results); i++ {
		results[i].Err = explainResult(results[i].Err, err)
	}
	return results, err
}

// IncrementMany is Increment for many keys, each on its own. It always returns one result for each
// increment, in the same order. A value that is not a number, or would overflow, is only reported there.
// Increments of the same key are applied in order, and each returns its own sum; watchers may see only
// the last one. Errors and Client.Retry are as for CompareAndSwapMany.
func (b *Bucket) IncrementMany(ctx context.Context, increments []kv.Increment) (results []kv.IncrementResult, err error) {
	if len(increments) == 0 {
		return nil, b.c.checkOpen()
	}
	ctx, call := b.begin(ctx, "increment-many", len(increments))
	defer call.end(&err)
	if err := checkTTL(b.ttl); err != nil {
		return slices.Repeat([]kv.IncrementResult{{Err: err}}, len(increments)), err
	}
	results, err = withHandle(ctx, b, kv.Linearizable, func(handle uint64) ([]kv.IncrementResult, error) {
		return b.conn.write.IncrementMany(ctx, handle, increments, b.ttl)
	})
	if results == nil { // the lookup has failed
		return slices.Repeat([]kv.IncrementResult{{Err: err}}, len(increments)), err
	}
	for i := 0; err != nil && i < len(results); i++ {
		results[i].Err = explainResult(results[i].Err, err)
	}
	return results, err
}

// explainResult gives a key whose handle was refused the cause of the whole call, which knows whether the bucket still exists.
func explainResult(ofKey, ofCall error) error {
	failed, ok := errors.AsType[*kv.BatchError](ofCall)
	if !ok || !errors.Is(ofKey, kv.ErrNoSuchStore) || errors.Is(ofCall, kv.ErrNoSuchStore) {
		return ofKey
	}
	return notApplied(failed.Op, "", failed.Err)
}
