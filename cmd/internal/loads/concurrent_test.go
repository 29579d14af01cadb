package loads

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func createWith(t *testing.T, c *client.Client, name string, pairs int) {
	b, err := c.EnsureBucket(t.Context(), name, kv.BucketOptions{})
	testkit.Must(t, err)
	batch := make([]kv.Pair, pairs)
	for i := range batch {
		batch[i].Key = fmt.Sprint(i)
	}
	testkit.Must(t, b.SetMany(t.Context(), batch))
}

func wantPairs(t *testing.T, c *client.Client, bucket string, want int) {
	t.Helper()
	b, err := c.Bucket(t.Context(), bucket)
	testkit.Must(t, err)
	if got, err := b.Count(t.Context(), ""); err != nil || got != want {
		t.Errorf("bucket %s: got %d pairs, %v, want %d", bucket, got, err, want)
	}
}

func TestTheMinimumRefersToTheReplacedContents(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t)
		createWith(t, c, "enlarged meanwhile", 2)
		createWith(t, c, "small", 2)
		for _, name := range []string{"enlarged meanwhile", "created meanwhile"} {
			overtake := func(ctx context.Context) error { // between the count and the switch
				createWith(t, c, "large", 100)
				_, err := Replace(ctx, c, name, "large", Options{})
				return err
			}
			if _, err := c.ReplaceWith(t.Context(), name, "small", reload.Options{Adapt: overtake}); !errors.Is(err, reload.ErrTooFew) {
				t.Errorf("%s: got %v, want %v", name, err, reload.ErrTooFew)
			}
			wantPairs(t, c, name, 100)
		}
	})
}
