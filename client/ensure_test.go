package client_test

import (
	"errors"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestConcurrentCallersEnsureTheSameBucket(t *testing.T) {
	bothWays(t, func(t *testing.T, through bool) {
		ctx, c := t.Context(), openReal(t, through, kv.Limits{})
		testkit.Must(t, c.DeleteBucket(ctx, t.Name()))
		var callers errgroup.Group
		for range 8 {
			callers.Go(func() error {
				b, err := c.EnsureBucket(ctx, t.Name(), kv.BucketOptions{Ordered: true})
				if err == nil {
					_, err = b.Increment(ctx, "callers", 1)
				}
				return err
			})
		}
		testkit.Must(t, callers.Wait())
		c.b = must(c.EnsureBucket(ctx, t.Name(), kv.BucketOptions{}))
		if got, info := c.value(t, "callers"), must(c.BucketInfo(ctx, t.Name())); got != "8" || !info.Ordered {
			t.Errorf("got %s callers in %+v, want 8 in an ordered bucket", got, info)
		}
		if _, err := c.EnsureBucket(ctx, "a:b", kv.BucketOptions{}); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("a bad name: got %v, want %v", err, kv.ErrInvalid)
		}
	})
}
