package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// beginTinyFilter begins a filter that grows after a few keys.
func beginTinyFilter(d *Data, bucket uint64) *filterBuild {
	d.memory.LimitFilters(1 << 20)
	b := &filterBuild{data: d, bucket: bucket, bytes: 8}
	b.begin()
	return b
}

// lookups returns how many of the keys a read looks up in Pebble, and lets the store react to that.
func lookups(t *testing.T, d *Data, keys []string) int {
	s := d.store
	before := s.Stats().ValueMisses
	testkit.Must(t, d.Get(1, keys, ignore))
	sampleAll(t, s)
	tend(t, s)
	return int(s.Stats().ValueMisses - before)
}

func TestMissingKeysStopReachingPebble(t *testing.T) {
	testkit.SkipIfShort(t)
	const n = 10_000
	shard := newSweptShard(t, openMem(t))
	d, stored, missing := shard.d, keysNamed("stored", n), keysNamed("missing", n)
	want := func(what string, keys []string) {
		t.Helper()
		testkit.Must(t, d.Drain())
		if first, second := lookups(t, d, keys), lookups(t, d, keys); first < n/10 || second > n/100 {
			t.Errorf("%s: two reads needed %d and %d lookups, want many and then hardly any", what, first, second)
		}
	}
	testkit.Must(t, errors.Join(shard.set(1, 0, stored...), d.Drain()))
	if lookups(t, d, stored) > 0 || d.memory.FilterBytes() > 0 {
		t.Error("reads of stored keys have caused lookups or a filter")
	}
	want("missing keys", missing)
	testkit.Must(t, shard.run(kv.AppendDelete(nil, kv.Origin{}, 1, stored)))
	want("deleted keys", stored)
	for i := range 9 {
		testkit.Must(t, shard.set(1, 0, keysNamed(fmt.Sprint(i, "/"), n)...))
	}
	testkit.Must(t, d.Drain())
	if got := lookups(t, d, missing); got > n/40 {
		t.Errorf("in a bucket that has grown, the first read needed %d lookups, want hardly any", got)
	}
}

func TestMissingKeysReadNoOtherBucket(t *testing.T) {
	s := openCached(t, 1, 1<<20)
	d := leading(t, s, 1)
	_, pairs := numberedPairs(200, strings.Repeat("v", 2*tableBlock))
	mustApply(t, d, set(2, 2, pairs...))
	testkit.Must(t, s.Flush())
	sampleAll(t, s)
	testkit.Must(t, d.Get(1, keysNamed("missing", reviewLookups), ignore))
	before := s.db.Metrics().BlockCache
	testkit.Must(t, s.buildKeyFilters(t.Context()))
	after := s.db.Metrics().BlockCache
	if blocks := after.Hits + after.Misses - before.Hits - before.Misses; blocks > 20 || d.memory.Filter(1) == nil {
		t.Errorf("%d blocks were read for the filter %v, want a few", blocks, d.memory.Filter(1))
	}
	run1(t, d, kv.AppendDrop(nil, 1))
	tend(t, s)
	if got := d.memory.FilterBytes(); got != 0 {
		t.Errorf("a dropped bucket has a filter of %d bytes", got)
	}
}

func TestAKeyFilterGrowsOnlyWithinItsMemory(t *testing.T) {
	const maxBytes = 500
	d := leading(t, openMem(t), 1)
	testkit.Must(t, beginTinyFilter(d, 1).step(t.Context(), warmStepBytes))
	d.memory.LimitFilters(maxBytes)
	_, pairs := numberedPairs(maxBytes, "v")
	mustApply(t, d, set(2, 1, pairs...))
	testkit.Must(t, d.Drain())
	if got := d.memory.FilterBytes(); got < maxBytes/2 || got > maxBytes || got != d.memory.Filter(1).Bytes() {
		t.Errorf("the filter has %d bytes and counts as %d, want nearly %d", d.memory.Filter(1).Bytes(), got, maxBytes)
	}
}

func TestKeyFiltersStayWithinTheirMemory(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	for _, maxBytes := range []int64{2 * minFilterKeys, minFilterKeys, 0} {
		s.cfg.Memory = 2 * keyFilterShare * maxBytes
		tend(t, s)
		lookups(t, d, keysNamed("missing", reviewLookups))
		if d.memory.FilterBytes() != maxBytes {
			t.Errorf("the filter does not have %d bytes", maxBytes)
		}
	}
}

// The value cache has no room, as if it had evicted every pair.
func TestAKeyFilterHidesNoPair(t *testing.T) {
	keys, pairs := numberedPairs(100, "v")
	for name, write := range map[string]func(t *testing.T, d *Data){
		"buffered": func(t *testing.T, d *Data) { mustApply(t, d, set(3, 1, pairs...)) },
		"moved": func(t *testing.T, d *Data) {
			mustApply(t, d, set(3, 1, pairs...))
			testkit.Must(t, d.Drain())
		},
		"with a large value": func(t *testing.T, d *Data) {
			mustApply(t, d, set(3, 1, append(slices.Clone(pairs), "large", strings.Repeat("v", rowtable.MaxRowBytes))...))
		},
		"restored": func(t *testing.T, d *Data) {
			leader := leading(t, openMem(t), 1)
			mustApply(t, leader, set(3, 1, pairs...))
			install(t, d.store, 1, streamed(t, leader))
		},
	} {
		for when, scanned := range map[string]int{"before the scan": 0, "during the scan": 1, "after the scan": warmStepBytes} {
			t.Run(name+" "+when, func(t *testing.T) {
				d := leading(t, openCached(t, 1, 1<<20), 1)
				mustApply(t, d, set(2, 1, "a", "v", "b", "v"))
				testkit.Must(t, d.Drain())
				b := beginTinyFilter(d, 1)
				if scanned > 0 {
					testkit.Must(t, b.step(t.Context(), scanned))
				}
				write(t, d)
				for b.next != "" {
					testkit.Must(t, b.step(t.Context(), warmStepBytes))
				}
				if got := look(t, d, 1, keys...); slices.Contains(got, "-") {
					t.Errorf("pairs are missing: %s", got)
				}
			})
		}
	}
}

func TestKeyFiltersOfSplitShardsHideNoPair(t *testing.T) {
	s := openCached(t, 1, 1<<20)
	keys, pairs := numberedPairs(100, "v")
	parent := leading(t, s, 1)
	mustApply(t, parent, set(2, 1, pairs...), set(3, 2, pairs...))
	split(t, parent, 2, sharding.Slots/2)
	for _, d := range []*Data{parent, dataOf(t, s, 2)} {
		b := &filterBuild{data: d, bucket: 2, bytes: 1 << 10}
		for b.begin(); b.next != ""; {
			testkit.Must(t, b.step(t.Context(), 1))
		}
		own := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !d.state.Area().Owns(2, []byte(key)) })
		if got := look(t, d, 2, own...); slices.Contains(got, "-") {
			t.Errorf("shard %d lacks pairs: %s", d.shard, got)
		}
	}
}

// Between the two steps of a restore, Pebble has pairs that the filter has never seen.
func TestAKeyFilterIsIgnoredDuringARestore(t *testing.T) {
	s, leader := openMem(t), leading(t, openMem(t), 1)
	d := leading(t, s, 1)
	b := beginTinyFilter(d, 1)
	mustApply(t, leader, set(2, 1, "k", "v"))
	_, err := s.Stage(1, strings.NewReader(string(streamed(t, leader))))
	testkit.Must(t, errors.Join(err, d.Drain(), b.step(t.Context(), warmStepBytes)))
	testkit.Must(t, s.replace(1, s.staged(1).tables.Paths, shardSpan(1)))
	if got := look(t, d, 1, "k"); got[0] != "v@2" {
		t.Errorf("read %s, want v@2", got[0])
	}
}
