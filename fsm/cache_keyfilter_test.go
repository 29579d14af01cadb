package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// futileLookups returns how often Pebble is asked for a missing key while do runs.
func futileLookups(s *Store, do func()) int {
	before := s.filterReviews.futile.Load()
	do()
	return int(s.filterReviews.futile.Load() - before)
}

func futileReads(t *testing.T, d *Data, bucket uint64, keys []string) int {
	return futileLookups(d.store, func() { testkit.Must(t, d.Get(bucket, ownKeys(d, bucket, keys), ignore)) })
}

func ownKeys(d *Data, bucket uint64, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !d.state.Area().Owns(bucket, []byte(key)) })
}

// blocksForFilters runs the due reviews, and returns how many blocks of tables they have read. It needs synctest.
func blocksForFilters(t *testing.T, s *Store) int64 {
	sampleAll(t, s)
	synctest.Wait() // compactions read blocks, too
	before := s.db.Metrics().BlockCache
	testkit.Must(t, s.reviewKeyFilters(t.Context()))
	after := s.db.Metrics().BlockCache
	return after.Hits + after.Misses - before.Hits - before.Misses
}

// storeKeys writes pairs to Pebble.
func storeKeys(t *testing.T, d *Data, bucket uint64, keys []string, value string) {
	var pairs []string
	for _, key := range keys {
		pairs = append(pairs, key, value)
	}
	mustApply(t, d, set(d.Position().Index+1, bucket, pairs...))
	testkit.Must(t, d.Drain())
}

// wantFiltered checks that a bucket's filter rules out nearly all missing keys, and none of the stored ones.
func wantFiltered(t *testing.T, when string, d *Data, bucket uint64, stored []string) {
	t.Helper()
	clearCache(d)
	if slices.Contains(look(t, d, bucket, ownKeys(d, bucket, stored)...), "-") {
		t.Errorf("%s: shard %d has lost pairs of bucket %d", when, d.shard, bucket)
	}
	if got := futileReads(t, d, bucket, keysNamed("missing", 2000)); got > 60 {
		t.Errorf("%s: shard %d has looked up %d of 2000 missing keys of bucket %d", when, d.shard, got, bucket)
	}
}

// No background task runs, so nothing can have scanned the shard.
func TestAFreshShardRulesOutMissingKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openCached(t, 1, 8<<20)
		d := leading(t, s, 1)
		if got := futileReads(t, d, 1, keysNamed("missing", 2000)); got > 0 {
			t.Errorf("an empty shard has looked up %d keys", got)
		}
		for _, n := range []int{1, 30, 1000, 50_000} {
			stored := keysNamed(fmt.Sprint(n, "/"), n)
			storeKeys(t, d, 1, stored, "v")
			testkit.Must(t, s.Flush())
			wantFiltered(t, fmt.Sprint("after ", n, " more keys"), d, 1, stored[:min(n, 2000)])
			if blocks := blocksForFilters(t, s); blocks > 0 {
				t.Errorf("after %d more keys, %d blocks were read for the filter", n, blocks)
			}
		}
	})
}

func TestCommandsAskTheKeyFilter(t *testing.T) {
	d := leading(t, openCached(t, 1, 1<<20), 1)
	storeKeys(t, d, 1, keysNamed("stored", 1000), "v")
	for name, command := range map[string]func(key string) []byte{
		"swap":      func(key string) []byte { return codec.AppendSwap(nil, codec.Origin{}, 1, 0, kv.Pair{Key: key}) },
		"increment": func(key string) []byte { return codec.AppendIncrement(nil, codec.Origin{}, 1, key, 1) },
		"delete":    func(key string) []byte { return codec.AppendDelete(nil, codec.Origin{}, 1, []string{key}) },
		"increment-many": func(key string) []byte {
			return codec.AppendIncrementMany(nil, codec.Origin{}, 1, 0, []string{key}, []int64{1}, []int{0})
		},
	} {
		got := futileLookups(d.store, func() {
			for _, key := range keysNamed(name, 200) {
				testkit.Must(t, run1(t, d, command(key)).Err)
			}
		})
		if got > 10 {
			t.Errorf("%s: %d of 200 missing keys were looked up", name, got)
		}
	}
}

func TestWarmingFillsTheKeyFilters(t *testing.T) {
	fs, stored := vfs.NewMem(), keysNamed("stored", 3000)
	s := openOn(t, fs)
	d := leading(t, s, 1)
	for bucket := range uint64(2) {
		storeKeys(t, d, bucket+1, stored, strings.Repeat("v", 200)) // several batches of warming
	}
	closeStore(t, s)
	s = openOn(t, fs)
	defer func() { closeStore(t, s) }()
	want := func(when string, d *Data) {
		t.Helper()
		testkit.Must(t, s.warmCache(t.Context()))
		wantFiltered(t, when, d, 1, stored)
		wantFiltered(t, when, d, 2, stored)
	}
	d = dataOf(t, s, 1)
	want("after a start", d)
	install(t, s, 1, streamed(t, d))
	want("after a restore", d)
	want("after a split", split(t, d, 2, sharding.Slots/2))
	want("after a split", d)
}

func TestANewBucketOfAnOldShardNeedsNoScan(t *testing.T) {
	s, stored := openCached(t, 1, 1<<20), keysNamed("stored", 100)
	d := leading(t, s, 1)
	storeKeys(t, d, 1, stored, "v")
	install(t, s, 1, streamed(t, d))
	sampleAll(t, s)
	storeKeys(t, d, 2, stored, "v")
	wantFiltered(t, "a new bucket", d, 2, stored)
	wantFiltered(t, "an empty bucket", d, 3, nil)
	storeKeys(t, d, 1, []string{"another"}, "v")
	if slices.Contains(look(t, d, 1, stored...), "-") {
		t.Error("the old bucket has lost pairs")
	}
}

// The cache has no room, so warming reads nothing.
func TestMissingKeysPayForTheRestOfAScan(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		s, stored := openCached(t, 1, 1<<20), keysNamed("stored", 600)
		d := leading(t, s, 1)
		storeKeys(t, d, 1, stored, strings.Repeat("v", 30<<10)) // more than two samples pay for
		storeKeys(t, d, 2, stored[:10], "v")
		install(t, s, 1, streamed(t, d))
		tend(t, s)
		futileReads(t, d, 2, keysNamed("missing", futileSample))
		if blocks := blocksForFilters(t, s); blocks > 20 {
			t.Errorf("%d blocks were read for a small bucket", blocks)
		}
		wantFiltered(t, "after one sample", d, 2, stored[:10])
		futileReads(t, d, 1, keysNamed("missing", futileSample))
		blocksForFilters(t, s)
		if got := futileReads(t, d, 1, keysNamed("missing", 2000)); got < 800 || got > 1400 {
			t.Errorf("after one sample, %d of 2000 keys were looked up, want about half", got)
		}
		blocksForFilters(t, s)
		wantFiltered(t, "after several samples", d, 1, stored)
	})
}

func TestDeletedKeysLeaveTheKeyFilter(t *testing.T) {
	testkit.SkipIfShort(t)
	const n = 2000
	for _, asked := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s, lasting := openCached(t, 1, 1<<20), keysNamed("lasting", n)
			d := leading(t, s, 1)
			storeKeys(t, d, 1, lasting, "v")
			var deleted []string
			for round := range 30 {
				deleted = keysNamed(fmt.Sprint(round, "/"), n)
				storeKeys(t, d, 1, deleted, "v")
				testkit.Must(t, errors.Join(run1(t, d, codec.AppendDelete(nil, codec.Origin{}, 1, deleted)).Err, s.Flush()))
				if asked {
					wantFiltered(t, fmt.Sprint("in round ", round), d, 1, lasting[:10])
				}
				if blocks := blocksForFilters(t, s); blocks > 0 && !asked {
					t.Fatalf("%d blocks were read for a filter that nobody uses", blocks)
				}
				if got := d.memory.Filters().Bytes(); got > 40*n {
					t.Fatalf("in round %d, the filter has %d bytes for %d keys", round, got, n)
				}
			}
			futileReads(t, d, 1, deleted)
			blocksForFilters(t, s)
			if got := futileReads(t, d, 1, deleted); got > n/50 {
				t.Errorf("%d of %d deleted keys are still looked up", got, n)
			}
			wantFiltered(t, "at the end", d, 1, lasting)
		})
	}
}

func TestKeyFiltersShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 10_000
		s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: 1, keyFilterBytes: 2 * share})
		defer closeStore(t, s)
		d, stored := leading(t, s, 1), keysNamed("stored", 2000)
		wantBytes := func(when string, least, most int64) {
			t.Helper()
			if got := d.memory.Filters().Bytes(); got < least || got > most {
				t.Errorf("%s: the filters have %d bytes, want %d to %d", when, got, least, most)
			}
		}
		storeKeys(t, d, 1, stored, "v")
		storeKeys(t, d, 2, stored, "v")
		wantBytes("after the writes", share/2, share)
		futileReads(t, d, 2, keysNamed("missing", 2000))
		blocksForFilters(t, s)
		wantFiltered(t, "beside an idle bucket", d, 2, stored)
		wantBytes("beside an idle bucket", share/2, share)
		run1(t, d, codec.AppendDrop(nil, 2))
		tend(t, s)
		wantBytes("after a drop", 0, 100)
		storeKeys(t, d, 3, stored, "v")
		dataOf(t, s, 2)
		tend(t, s)
		wantBytes("beside another shard", 0, 2*share/3)
	})
}

func TestABucketTooLargeForAFilterDisplacesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 10_000
		s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: 1, keyFilterBytes: 2 * share})
		defer closeStore(t, s)
		d, small := leading(t, s, 1), keysNamed("small", 200)
		storeKeys(t, d, 1, small, "v")
		storeKeys(t, d, 2, keysNamed("large", 2*share), "v")
		futileReads(t, d, 2, keysNamed("missing", 2000))
		blocksForFilters(t, s)
		wantFiltered(t, "beside a large bucket", d, 1, small)
	})
}
