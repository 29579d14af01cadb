package coordinator

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// Whatever a node answers to a batch, each operation keeps its guarantees.
func FuzzBatchAnswer(f *testing.F) {
	for _, answer := range []string{
		"", "01 00 00 01 0000000000000005 02 7676 00", "01 00 00 02 01 61 00 0000000000000102", "01 00 00 00 0000000000000000",
		"01 08 02 6869 02 02 01 0000000000000000", "01 02 02 6e6f", "01 ffffffffffffffffff01",
	} {
		f.Add(golden(f, answer))
	}
	maps := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1}).coordinator(kv.Limits{})
	f.Fuzz(func(t *testing.T, b []byte) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		calls := 0
		th := maps.Through(func(_ context.Context, method byte, _ []byte) ([]byte, error) {
			if method == wire.MethodForwardBuckets {
				return wire.BucketAnswer{ID: 1}.Append(nil), nil
			}
			calls++
			if calls > 4 { // writes are retried
				cancel()
			}
			return b, nil
		})
		keys := []string{"a", "b"}
		pairs, err := th.GetMany(ctx, testBucket, keys)
		if err == nil && len(pairs) != 2 || errors.Is(err, kv.ErrUnknown) {
			t.Errorf("get-many: %v, %v", pairs, err)
		}
		there, err := th.Exists(ctx, testBucket, keys)
		if err == nil && len(there) != 2 || errors.Is(err, kv.ErrUnknown) {
			t.Errorf("exists: %v, %v", there, err)
		}
		listed, next, err := th.List(ctx, testBucket, 7)
		if err == nil && (len(listed) > len(b) || next != 0 && next <= 7) || errors.Is(err, kv.ErrUnknown) {
			t.Errorf("list: %q, %d, %v", listed, next, err)
		}
		err = th.NewSession().DeleteMany(ctx, testBucket, keys)
		var batch *kv.BatchError
		if err != nil && !errors.As(err, &batch) {
			t.Errorf("delete-many: %v", err)
		}
		if batch != nil && (len(batch.Outcomes) != 2 || slices.Contains(batch.Outcomes, kv.OutcomeUnknown) && !errors.Is(err, kv.ErrUnknown)) {
			t.Errorf("delete-many: %v with %v", err, batch.Outcomes)
		}
	})
}
