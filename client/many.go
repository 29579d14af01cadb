package client

import (
	"context"

	"github.com/manykv/manykv/kv"
)

// CompareAndSwapMany is CompareAndSwap for many keys, each on its own. It always returns one result
// for each swap, in the same order. A conflict is only reported there, and affects no other key. Swaps
// of the same key are tried in order, so of those that expect the same version, only the first can succeed.
//
// The error is nil if every swap has succeeded or met a conflict. Otherwise it is as for SetMany, and
// conflicts count as not applied. If outcomes are unknown, pass it to Client.Retry, which updates those
// results in the slice returned here. Before format version 17, the error is kv.ErrInvalid.
func (b *Bucket) CompareAndSwapMany(ctx context.Context, swaps []kv.Swap) ([]kv.SwapResult, error) {
	if len(swaps) == 0 {
		return nil, b.c.checkOpen()
	}
	changes := make([]kv.Change, len(swaps))
	for i, s := range swaps {
		changes[i] = kv.Change{Key: s.Key, Check: true, Version: s.Version, Do: kv.ChangeSet, Value: s.Value, TTL: b.ttl}
	}
	ctx, cancel := b.c.deadline(ctx)
	defer cancel()
	return b.conn.write.CompareAndSwapMany(ctx, b.id, changes)
}

// IncrementMany is Increment for many keys, each on its own. It always returns one result for each
// increment, in the same order. A value that is not a number, or would overflow, is only reported there.
// Increments of the same key are applied in order, and each returns its own sum; watchers may see only
// the last one. Errors and Client.Retry are as for CompareAndSwapMany.
func (b *Bucket) IncrementMany(ctx context.Context, increments []kv.Increment) ([]kv.IncrementResult, error) {
	if len(increments) == 0 {
		return nil, b.c.checkOpen()
	}
	ctx, cancel := b.c.deadline(ctx)
	defer cancel()
	return b.conn.write.IncrementMany(ctx, b.id, increments, b.ttl)
}
