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

// lookups returns how many of the keys a read looks up in Pebble, and lets the store react to that.
func lookups(t *testing.T, d *Data, keys []string) int {
	s := d.store
	before := s.Stats().ValueMisses
	testkit.Must(t, d.Get(1, keys, ignore))
	for worked := true; worked; {
		var err error
		worked, err = s.SampleBuckets()
		testkit.Must(t, err)
	}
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
	if lookups(t, d, stored) > 0 || d.keyFilterSize() > 0 {
		t.Error("reads of stored keys have caused lookups or a filter")
	}
	want("missing keys", missing)
	testkit.Must(t, shard.run(kv.AppendDelete(nil, kv.Origin{}, 1, stored)))
	want("deleted keys", stored)
	for i := range 9 {
		testkit.Must(t, shard.set(1, 0, keysNamed(fmt.Sprint(i, "/"), n)...))
	}
	want("in a shard that has grown", missing)
}

func TestKeyFiltersStayWithinTheirMemory(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	for _, maxBytes := range []int64{2 * minFilterKeys, minFilterKeys, 0} {
		s.cfg.Memory = 2 * keyFilterShare * maxBytes
		tend(t, s)
		lookups(t, d, keysNamed("missing", reviewLookups))
		if d.keyFilterSize() != maxBytes {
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
				mustApply(t, d, set(2, 2, pairs...))
				testkit.Must(t, d.Drain())
				d.beginKeyFilter(minFilterKeys, 1<<10)
				if scanned > 0 {
					testkit.Must(t, d.filterStep(scanned))
				}
				write(t, d)
				testkit.Must(t, d.filterStep(warmStepBytes))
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
		d.beginKeyFilter(minFilterKeys, 1<<10)
		testkit.Must(t, d.filterStep(warmStepBytes))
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
	d.beginKeyFilter(minFilterKeys, 1<<10)
	mustApply(t, leader, set(2, 1, "k", "v"))
	_, err := s.Stage(1, strings.NewReader(string(streamed(t, leader))))
	testkit.Must(t, errors.Join(err, d.Drain(), d.filterStep(warmStepBytes)))
	testkit.Must(t, s.replace(1, s.staged(1).tables.Paths, shardSpan(1)))
	if got := look(t, d, 1, "k"); got[0] != "v@2" {
		t.Errorf("read %s, want v@2", got[0])
	}
}
