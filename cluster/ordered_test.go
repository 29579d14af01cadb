package cluster

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func collect[T any](t testing.TB, all iter.Seq2[T, error]) (got []T) {
	t.Helper()
	for v, err := range all {
		testkit.Must(t, err)
		got = append(got, v)
	}
	return got
}

func indexed(t testing.TB, cl *client.Client, name string) {
	t.Helper()
	testkit.EventuallyWithin(t, longLimit, func() string {
		if info, err := cl.BucketInfo(t.Context(), name); err != nil || !info.Ordered || info.Indexing > 0 {
			return fmt.Sprintf("bucket %s: %+v, %v", name, info, err)
		}
		return ""
	})
}

// expectOrdered checks all ways to list the sorted keys of a bucket.
func expectOrdered(t *testing.T, b *client.Bucket, keys []string) {
	t.Helper()
	ctx, same := t.Context(), func(what string, got, want []string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %d keys, want %d: %.200q", what, len(got), len(want), strings.Join(got, " "))
		}
	}
	r, prefix := kv.Range{From: keys[100], To: keys[2900]}, "k012"
	some := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
	same("sorted keys", collect(t, b.SortedKeys(ctx, "")), keys)
	same("a range", collect(t, b.RangeKeys(ctx, r.After(keys[100]))), keys[101:2900])
	same("pairs of a range", keysOf(collect(t, b.RangePairs(ctx, kv.Range{Prefix: prefix, From: some[2]}))), some[2:])
	same("keys", slices.Sorted(slices.Values(collect(t, b.Keys(ctx, "k")))), keys)
	var paged, watched []string
	for _, p := range collect(t, b.Pages(ctx, prefix, 0)) {
		paged = append(paged, p.Keys...)
	}
	same("pages", slices.Sorted(slices.Values(paged)), some)
	for e, err := range b.Watch(ctx, client.WatchOptions{Prefix: prefix, Present: true}) {
		testkit.Must(t, err)
		if e.Kind == kv.EventReady {
			break
		} else if e.Kind == kv.EventSet {
			watched = append(watched, e.Key)
		}
	}
	same("a watch", slices.Compact(slices.Sorted(slices.Values(watched))), some)
	inRange, err := b.CountRange(ctx, r)
	withPrefix, err2 := b.Count(ctx, prefix)
	if inRange != 2800 || withPrefix != len(some) || err != nil || err2 != nil {
		t.Errorf("counted %d (%v) and %d (%v), want 2800 and %d", inRange, err, withPrefix, err2, len(some))
	}
}

// An existing bucket becomes ordered. It stays so through a split in the middle of a range, and on a node
// that gets its shards as snapshots.
func TestOrderedBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startSplittable(t, 3, 2), t.Context()
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		pairs := make([]kv.Pair, 5000)
		for i := range pairs {
			pairs[i].Key = fmt.Sprintf("k%04d", i)
		}
		keys := keysOf(pairs)
		testkit.Must(t, b.SetMany(ctx, pairs[:3000]))
		if _, err := b.CountRange(ctx, kv.Range{}); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "not ordered") {
			t.Errorf("a range of a bucket that is not ordered: %v", err)
		}
		setOrdered := func(ordered bool) error {
			return cl.SetOrdered(ctx, "files", ordered)
		}
		testkit.Must(t, setOrdered(true))
		testkit.Must(t, b.SetMany(ctx, pairs[3000:]))

		var got []string
		for key, err := range b.RangeKeys(ctx, kv.Range{}) {
			testkit.Must(t, err)
			if len(got) == 0 {
				c.beginSplit(1)
				c.hasShards(3)
			}
			got = append(got, key)
		}
		if !slices.Equal(got, keys) {
			t.Errorf("a range across a split has %d keys, want %d in order", len(got), len(keys))
		}

		c.Stop(2)
		added := c.join("n4")
		c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n3", c.Configs[added].Listen) })
		c.placed("n1", "n2", "n4")
		if !slices.ContainsFunc(c.Nodes[added].Status().Shards, func(s coordinator.ShardStatus) bool { return s.Shard != 0 && s.Snapshot > 0 }) {
			t.Error("n4 has no snapshot: it caught up by the log")
		}
		indexed(t, cl, "files")
		c.sameHashes()
		expectOrdered(t, b, keys)
		expectOrdered(t, c.through(added, "files").Reading(kv.Stale), keys)
		if all, err := cl.Catalogue(ctx); err != nil || !all.Buckets[0].Ordered {
			t.Errorf("the catalogue for a backup: %+v, %v, want an ordered bucket", all, err)
		}
		if n, err := b.DeletePrefix(ctx, "k49"); n != 100 || err != nil {
			t.Errorf("deleted %d keys, %v, want 100", n, err)
		}
		testkit.Must(t, setOrdered(false))
		if got := collect(t, b.SortedKeys(ctx, "k4")); !slices.Equal(got, keys[4000:4900]) {
			t.Errorf("without the option, there are %d sorted keys, want 900", len(got))
		}
	})
}

// BenchmarkOrderedSet compares batches of 100 × 256 B into an ordinary and an ordered bucket, on three nodes in
// this process: with new keys that ascend or are random, and with 100,000 or 400,000 keys that exist.
func BenchmarkOrderedSet(b *testing.B) {
	for _, load := range []struct {
		name     string
		existing uint64
		key      func(i uint64) uint64
	}{
		{"ascending", 0, func(i uint64) uint64 { return i }},
		{"random", 0, func(uint64) uint64 { return rand.Uint64() }},
		{"overwrite-100k", 100_000, func(i uint64) uint64 { return i * 7919 % 100_000 }},
		{"overwrite-400k", 400_000, func(i uint64) uint64 { return i * 7919 % 400_000 }},
	} {
		for _, ordered := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/ordered=%t", load.name, ordered), func(b *testing.B) {
				bucket := benchBucket(b, ordered)
				var next atomic.Uint64
				for next.Load() < load.existing {
					testkit.Must(b, setNext(b.Context(), bucket, &next, load.key))
				}
				b.SetParallelism(8)
				b.ResetTimer()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if err := setNext(b.Context(), bucket, &next, load.key); err != nil {
							b.Error(err)
						}
					}
				})
				b.StopTimer()
				b.ReportMetric(float64(b.N)*100/b.Elapsed().Seconds(), "keys/s")
			})
		}
	}
}

func benchBucket(b *testing.B, ordered bool) *client.Bucket {
	c := startCluster(b, 3)
	cl := c.Client(c.ClientConfig())
	testkit.Must(b, cl.CreateBucketWith(b.Context(), "bench", kv.BucketOptions{Ordered: ordered}))
	bucket, err := cl.Bucket(b.Context(), "bench")
	testkit.Must(b, err)
	return bucket
}

// setNext sets the next 100 keys to values that cannot be compressed.
func setNext(ctx context.Context, b *client.Bucket, next *atomic.Uint64, key func(i uint64) uint64) error {
	pairs, values := make([]kv.Pair, 100), make([]byte, 100*256)
	first := next.Add(100) - 100
	_, _ = rand.NewChaCha8([32]byte{byte(first >> 2), byte(first >> 10), byte(first >> 18)}).Read(values) // never fails
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprintf("user:%016x", key(first+uint64(i))), Value: values[i*256:][:256]}
	}
	return b.SetMany(ctx, pairs)
}

// BenchmarkPrefix finds 16 of a million keys, before and after their bucket becomes ordered.
func BenchmarkPrefix(b *testing.B) {
	const keys = 1 << 20
	c := startCluster(b, 3)
	cl := c.Client(c.ClientConfig())
	bucket := bucket(b, cl, "bench")
	for next := new(atomic.Uint64); next.Load() < keys; {
		testkit.Must(b, setNext(b.Context(), bucket, next, func(i uint64) uint64 { return i }))
	}
	search := func(list func(context.Context, string) iter.Seq2[string, error]) func(*testing.B) {
		return func(b *testing.B) {
			for b.Loop() {
				if got := collect(b, list(b.Context(), fmt.Sprintf("user:%015x", rand.IntN(keys/16)))); len(got) != 16 {
					b.Fatalf("found %q, want 16 keys", got)
				}
			}
		}
	}
	b.Run("unordered", search(bucket.Keys))
	began := time.Now()
	testkit.Must(b, cl.SetOrdered(b.Context(), "bench", true))
	indexed(b, cl, "bench")
	b.Logf("indexed in %v", time.Since(began))
	b.Run("ordered", search(bucket.Keys))
	b.Run("sorted", search(bucket.SortedKeys))
}
