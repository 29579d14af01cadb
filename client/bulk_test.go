package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestBulkCallsExceedEveryLimitOfABatch(t *testing.T) {
	for _, size := range []struct {
		name             string
		keys, valueBytes int
		limits           kv.Limits
		through          bool
	}{
		{"100,000 keys", 100_000, 8, kv.Limits{}, false},
		{"66 MiB", 66, 1 << 20, kv.Limits{}, false},
		{"small limits", 100, 8, kv.Limits{BatchBytes: 100, AnswerBytes: 50}, true},
	} {
		t.Run(size.name, func(t *testing.T) {
			ctx, b := t.Context(), openReal(t, size.through, size.limits).b
			keys, pairs := make([]string, size.keys), make([]kv.Pair, size.keys)
			for i := range keys {
				keys[i] = fmt.Sprint(i)
				pairs[i] = kv.Pair{Key: keys[i], Value: bytes.Repeat(fmt.Appendf(nil, "%8d", i), size.valueBytes/8)}
			}
			if err := b.SetMany(ctx, pairs); !errors.Is(err, kv.ErrTooLarge) {
				t.Fatalf("SetMany: got %v, want %v", err, kv.ErrTooLarge)
			}
			last := keys[len(keys)-1]
			testkit.Must(t, b.SetBulk(ctx, slices.Concat([]kv.Pair{{Key: last, Value: []byte("overwritten")}}, pairs)))
			got := must(b.GetBulk(ctx, slices.Concat([]string{"missing"}, keys, keys[:1])))
			same := func(got *kv.Pair, want kv.Pair) bool { return reflect.DeepEqual(got, &want) }
			if got[0] != nil || !slices.EqualFunc(got[1:], slices.Concat(pairs, pairs[:1]), same) {
				t.Error("GetBulk returned other pairs than SetBulk wrote")
			}
			testkit.Must(t, b.DeleteBulk(ctx, keys[1:]))
			if n := must(b.Count(ctx, "")); n != 1 {
				t.Errorf("%d keys are left, want 1", n)
			}
		})
	}
}

func TestBulkCallsCheckEverythingFirst(t *testing.T) {
	ctx, c := t.Context(), openReal(t, false, kv.Limits{BatchKeys: 1})
	testkit.Must(t, errors.Join(c.b.SetBulk(ctx, nil), c.b.DeleteBulk(ctx, nil), c.b.Set(ctx, "a", []byte("kept"))))
	for i, err := range []error{
		c.b.SetBulk(ctx, []kv.Pair{{Key: "a"}, {Key: "\xff"}}),
		c.b.Expiring(-2).SetBulk(ctx, []kv.Pair{{Key: "a"}, {Key: "b"}}),
		c.b.DeleteBulk(ctx, []string{"a", "\xff"}),
	} {
		if !errors.Is(err, kv.ErrInvalid) || c.value(t, "a") != "kept" {
			t.Errorf("call %d: got %v and %q, want %v and no change", i, err, c.value(t, "a"), kv.ErrInvalid)
		}
	}
}

func TestRetrySettlesOnlyTheBatchAtWhichSetBulkStopped(t *testing.T) {
	bothWays(t, func(t *testing.T, through bool) {
		c, other := openReal(t, through, kv.Limits{BatchKeys: 1}), openReal(t, false, kv.Limits{})
		large := bytes.Repeat([]byte("x"), 100<<10)
		pairs := []kv.Pair{{Key: "a", Value: []byte("first")}, {Key: "b", Value: large}, {Key: "a", Value: []byte("last")}}
		c.stallAfter.Store(int64(len(large) / 2))
		err := cancelWhen(t, func() bool { return other.value(t, "b") != "" }, func(ctx context.Context) error {
			return c.b.SetBulk(ctx, pairs)
		})
		if !errors.Is(err, kv.ErrUnknown) || !reflect.DeepEqual(kv.Unknown(err, pairs), pairs[1:2]) ||
			!reflect.DeepEqual(kv.NotApplied(err, pairs), pairs[2:]) {
			t.Fatalf("got %v, want applied, unknown, not applied", err)
		}
		testkit.Must(t, other.b.Set(t.Context(), "b", []byte("newer")))
		c.resume()
		_, err = c.Retry(t.Context(), err)
		left := kv.NotApplied(err, pairs)
		if errors.Is(err, kv.ErrUnknown) || kv.Unknown(err, pairs) != nil || len(left) != 1 || c.value(t, "a") != "first" {
			t.Fatalf("Retry: got %v, want only the last pair not applied", err)
		}
		testkit.Must(t, c.b.SetBulk(t.Context(), left))
		if a, b := c.value(t, "a"), c.value(t, "b"); a != "last" || b != "newer" {
			t.Errorf("got %q and %.10q, want last and newer", a, b)
		}
	})
}
