package mix

import (
	"cmp"
	"context"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// update sends a batch of "add" or "incr". It fails if any key does.
func update(ctx context.Context, b *client.Bucket, op string, pairs []kv.Pair) error {
	if op == "add" {
		swaps := make([]kv.Swap, len(pairs))
		for i, p := range pairs {
			swaps[i] = kv.Swap{Key: p.Key, Value: p.Value}
		}
		results, err := b.CompareAndSwapMany(ctx, swaps)
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		return err
	}
	increments := make([]kv.Increment, len(pairs))
	for i, p := range pairs {
		increments[i] = kv.Increment{Key: p.Key, Delta: 1}
	}
	results, err := b.IncrementMany(ctx, increments)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}
