package fsm

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// sizedBucket writes to a bucket, and knows its true size.
type sizedBucket struct {
	*shardWriter
	id    uint64
	bytes map[string]int
}

func newSizedBucket(w *shardWriter, id uint64) *sizedBucket {
	return &sizedBucket{w, id, make(map[string]int)}
}

// numbered returns the keys with numbers from first up to, but not including, end.
func numbered(prefix string, first, end int) (keys []string) {
	for i := first; i < end; i++ {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

func (b *sizedBucket) set(keys []string, valueBytes int) {
	value := make([]byte, valueBytes)
	for some := range slices.Chunk(keys, max(1, 100_000/(valueBytes+20))) {
		var pairs []kv.Pair
		for _, key := range some {
			pairs, b.bytes[key] = append(pairs, kv.Pair{Key: key, Value: value}), len(key)+valueBytes
		}
		b.apply(codec.AppendSetFor(nil, codec.Origin{}, b.id, time.Hour, pairs))
	}
}

func (b *sizedBucket) delete(keys []string) {
	for some := range slices.Chunk(keys, 1000) {
		b.apply(codec.AppendDelete(nil, codec.Origin{}, b.id, some))
	}
	for _, key := range keys {
		delete(b.bytes, key)
	}
}

// sampleAll runs the background work until none is left, and returns the number of steps.
func sampleAll(t *testing.T, s *Store) (steps int) {
	for ; steps < 1000; steps++ {
		worked, err := s.SampleBuckets()
		if err != nil {
			t.Error(err)
		}
		if !worked {
			return steps
		}
	}
	t.Error("sampling does not end")
	return steps
}

// check compares the shard's figures with the truth: they are equal, or estimates within a fifth.
func (b *sizedBucket) check(when string, estimated bool) {
	b.t.Helper()
	sampleAll(b.t, b.d.store)
	want := BucketSize{Keys: int64(len(b.bytes)), Estimated: estimated}
	for _, n := range b.bytes {
		want.Bytes += int64(n)
	}
	sizes := make(map[uint64]BucketSize)
	if _, ok := b.d.AddSizes(sizes, nil); !ok {
		b.t.Fatalf("%s: no sizes", when)
	}
	got := sizes[b.id]
	if got.Early {
		b.t.Errorf("%s: the estimate is still early after all scans", when)
	}
	near := func(got, want int64) bool { return math.Abs(float64(got-want)) <= float64(want)/5 }
	if got != want && (!estimated || !got.Estimated || !near(got.Keys, want.Keys) || !near(got.Bytes, want.Bytes)) {
		b.t.Errorf("%s: %+v, want %+v", when, got, want)
	}
}

func TestSizesFollowWritesAndDeletions(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		id     uint64
		prefix string
	}{
		"plain": {1, "k"}, "with hash tags": {1 | sharding.HashTags, "k"}, "with one hash tag": {1 | sharding.HashTags, "{queue}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fs := vfs.NewMem()
			s := openOn(t, fs)
			defer func() { closeStore(t, s) }()
			b := newSizedBucket(&shardWriter{t: t, d: leading(t, s, 1)}, c.id)
			b.set(numbered(c.prefix, 0, 500), 10)
			b.set([]string{""}, 0)
			b.check("a few keys", false)

			b.set(numbered(c.prefix, 0, 10_000), 10)
			b.check("many keys", true)
			b.set(numbered(c.prefix, 0, 5), 200_000)
			b.check("five keys have most of the bytes", true)

			closeStore(t, s)
			s = openOn(t, fs)
			b.d = dataOf(t, s, 1)
			if _, ok := b.d.AddSizes(map[uint64]BucketSize{}, nil); ok {
				t.Error("sizes are known before anything was read")
			}
			b.check("after a restart", true)

			b.set(numbered(c.prefix, 0, 5), 1)
			b.check("the large values are overwritten", true)
			b.delete(numbered(c.prefix, 2000, 10_000))
			b.check("most keys are deleted", true)
			b.delete(numbered(c.prefix, 100, 2000))
			b.check("few keys are left", false)

			b.apply(codec.AppendDrop(nil, b.id))
			clear(b.bytes)
			b.check("the bucket is dropped", false)
		})
	}
}

func TestSizesNeedNoReadsUnderOverwrites(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	b := newSizedBucket(&shardWriter{t: t, d: leading(t, s, 1)}, 1)
	sampleAll(t, s)
	for range 2 {
		b.set(numbered("k", 0, 5000), 100)
	}
	if steps := sampleAll(t, s); steps != 0 {
		t.Errorf("%d steps of reading, want none", steps)
	}
	b.check("after overwrites", true)
}

func TestExpiredKeysLeaveTheSize(t *testing.T) {
	t.Parallel()
	b := newSizedBucket(&shardWriter{t: t, d: leading(t, openMem(t), 1)}, 1)
	b.set(numbered("k", 0, 100), 10)
	b.check("before they expire", false)
	b.time = uint64(2 * time.Hour.Milliseconds())
	b.apply(codec.AppendSweep(nil, 1000))
	clear(b.bytes)
	b.check("after the sweep", false)
}

// Small buckets are exact, so any write that a scan misses or undoes shows.
func TestScansDoNotLoseConcurrentWrites(t *testing.T) {
	t.Parallel()
	s := openWith(t, vfs.NewMem(), Config{WriteBufferBytes: 32 << 10})
	defer closeStore(t, s)
	b := newSizedBucket(&shardWriter{t: t, d: leading(t, s, 1)}, 1)
	for round := range 40 {
		b.d.state.Relocate(new(*b.d.state.Area()))
		b.d.resetSamples()
		var scanner sync.WaitGroup
		scanner.Go(func() { sampleAll(t, s) })
		for i := range 20 {
			b.set(numbered("k", 20*i, 20*i+20), round)
			b.delete(numbered("k", 20*i+round%20, 20*i+20))
		}
		scanner.Wait()
		b.check(fmt.Sprint("round ", round), false)
	}
}

func TestSizesOfSplitShardsAddUp(t *testing.T) {
	t.Parallel()
	for _, id := range []uint64{1, 1 | sharding.HashTags} {
		s := openMem(t)
		b := newSizedBucket(&shardWriter{t: t, d: leading(t, s, 1)}, id)
		b.set(numbered("k", 0, 200), 10)
		b.check("before the split", false)
		b.apply(codec.AppendSplit(nil, 2, 5000, nil))
		child := dataOf(t, s, 2)
		sampleAll(t, s)
		sizes := make(map[uint64]BucketSize)
		lower, _ := b.d.AddSizes(sizes, []uint64{id})
		parentKeys := sizes[id].Keys
		upper, _ := child.AddSizes(sizes, []uint64{id})
		if lower.Slots()+upper.Slots() != sharding.Slots || sizes[id].Keys != 200 || parentKeys < 40 || parentKeys > 90 {
			t.Errorf("bucket %d: slots %v and %v have %+v, %d keys in the first; want 200 keys, about 60 in the first", id, lower, upper, sizes[id], parentKeys)
		}
	}
}
