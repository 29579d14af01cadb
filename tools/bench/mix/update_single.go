//go:build singleupdates

package mix

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// update makes concurrent calls for "add" or "incr", because clients before 1.4.0 have no batches of these.
func update(ctx context.Context, b *client.Bucket, op string, pairs []kv.Pair) error {
	var calls errgroup.Group
	for _, p := range pairs {
		calls.Go(func() (err error) {
			if op == "add" {
				_, err = b.CompareAndSwap(ctx, p.Key, 0, p.Value)
			} else {
				_, err = b.Increment(ctx, p.Key, 1)
			}
			return err
		})
	}
	return calls.Wait()
}
