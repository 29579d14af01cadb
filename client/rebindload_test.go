package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// Concurrent calls share requests, and meet switches that only some shards have applied.
func TestConcurrentCallsDuringReplacements(t *testing.T) {
	testkit.Slow(t)
	cluster := kvtest.StartCluster(t, kvtest.Config{})
	bothWays(t, func(t *testing.T, through bool) {
		r := newReloader(t, cluster.ClientConfig(), through, 30)
		b := r.open()
		for round := range 10 {
			var replaced atomic.Bool
			var callers sync.WaitGroup
			repeat := func(call func(n int)) {
				callers.Go(func() {
					for n := 0; !replaced.Load() && !t.Failed(); n++ {
						call(n)
					}
				})
			}
			var errs sync.Map // the error of each write, by the prefix of its keys
			var applied atomic.Int64
			for caller, size := range []struct{ keys, bytes int }{{1, 1}, {1, 1}, {1, 1}, {20, 1}, {20, 1}, {1, 600 << 10}} {
				newest := 0
				repeat(func(int) { newest = readOneLoad(t, b, r.keys, newest) })
				repeat(func(n int) {
					prefix := fmt.Sprintf("w%d/%d/%d/", round, caller, n)
					pairs := make([]kv.Pair, size.keys)
					for i := range pairs {
						pairs[i] = kv.Pair{Key: prefix + strconv.Itoa(i), Value: make([]byte, size.bytes)}
					}
					err := b.SetMany(t.Context(), pairs)
					if err != nil && (size.keys == 1 || !errors.Is(err, client.ErrBucketReplaced)) {
						t.Error(err)
					}
					errs.Store(prefix, err)
					applied.Add(int64(size.keys - len(kv.NotApplied(err, pairs))))
				})
			}
			r.replace()
			replaced.Store(true)
			callers.Wait()

			old, stored := must(r.admin.Bucket(t.Context(), r.keptName())), 0
			for prefix, err := range errs.Range {
				inOld, inNew := must(old.Count(t.Context(), prefix.(string))), must(b.Count(t.Context(), prefix.(string)))
				if inNew > 0 && (inOld > 0 || err != nil) {
					t.Errorf("write %s returned %v, and has %d old and %d new pairs", prefix, err, inOld, inNew)
				}
				stored += inOld + inNew
			}
			expectEqual(t, "stored pairs", stored, int(applied.Load()))
		}
	})
}

// readOneLoad checks that all keys are from the same load, which is not older than the newest one seen, and returns it.
func readOneLoad(t *testing.T, b *client.Bucket, keys []string, newest int) int {
	pairs, err := b.GetMany(t.Context(), keys)
	if err != nil || slices.ContainsFunc(pairs, func(p *kv.Pair) bool { return p == nil || !slices.Equal(p.Value, pairs[0].Value) }) {
		t.Errorf("got %v, %v, want the pairs of one load", pairs, err)
		return newest
	}
	load := must(strconv.Atoi(string(pairs[0].Value)))
	if load < newest {
		t.Errorf("got load %d after %d", load, newest)
	}
	return load
}
