package wasi

import (
	"context"
	"slices"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// betweenPages is a bucket that runs a function before each page but the first.
type betweenPages struct {
	Bucket
	run func()
}

func (b betweenPages) ListKeys(ctx context.Context, cursor uint64) ([]string, uint64, error) {
	if cursor != 0 {
		b.run()
	}
	return b.Bucket.ListKeys(ctx, cursor)
}

func TestGuestRebindsToAReplacedBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, c := t.Context(), startCluster(t, 1)
		for name, keys := range map[string]int{"first": 1500, "second": 1500, "third": 1} {
			b, err := c.EnsureBucket(ctx, name, kv.BucketOptions{})
			testkit.Must(t, err)
			pairs := make([]kv.Pair, keys)
			for i := range pairs {
				pairs[i] = kv.Pair{Key: strconv.Itoa(i), Value: []byte(name)}
			}
			testkit.Must(t, b.SetBulk(ctx, pairs))
		}
		replace := func(with string) {
			testkit.Must(t, c.ReplaceBucket(ctx, "first", with, kv.ReplaceOptions{MinPairs: "1"}))
		}
		grant, err := Buckets(c, map[string]string{"": "first"})(ctx, "")
		testkit.Must(t, err)
		p := newSpinGuest(t, betweenPages{grant.Bucket, func() { replace("third") }})

		replace("second")
		p.do(spinGet, firstHandle, "0", resultAt)
		p.expectOK("get", optionSome)
		if got := p.text(resultAt + 8); got != "second" {
			t.Errorf("get returned %q, want the second contents", got)
		}
		p.do(spinKeys, firstHandle, resultAt)
		if got := p.texts(1); !slices.Equal(got, []string{"0"}) {
			t.Errorf("get-keys returned %d keys, want only that of the third contents", len(got))
		}
	})
}
