package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/keyfilter"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// changeKeyFilter is a step of TestModel.
func changeKeyFilter(t *rapid.T, d *Data) {
	bucket := rapid.SampledFrom(modelBuckets).Draw(t, "bucket")
	var err error
	switch rapid.SampledFrom([]string{"restart", "scan", "list", "grow"}).Draw(t, "change") {
	case "restart":
		d.restartKeyFilter(bucket, keyfilter.MinBytes)
	case "scan":
		_, err = d.keyFilterStep(t.Context(), bucket, rapid.SampledFrom([]int{1, warmStepBytes}).Draw(t, "step"))
	case "list":
		_, err = d.sampleStep(false)
	case "grow": // the model has too few keys for that
		for range 50 {
			d.memory.Filters().Add(bucket, []uint64{rand.Uint64()})
		}
	}
	if err != nil {
		t.Fatalf("filter: %v", err)
	}
}

// The value cache has no room, as if it had evicted every pair.
func TestAKeyFilterHidesNoPair(t *testing.T) {
	keys, pairs := numberedPairs(100, "v")
	for name, write := range map[string]func(t *testing.T, d *Data){
		"buffered": func(t *testing.T, d *Data) { mustApply(t, d, set(3, 1, pairs...)) },
		"moved":    func(t *testing.T, d *Data) { storeKeys(t, d, 1, keys, "v") },
		"with a large value": func(t *testing.T, d *Data) {
			mustApply(t, d, set(3, 1, append(slices.Clone(pairs), "large", strings.Repeat("v", rowtable.MaxRowBytes))...))
		},
		"restored": func(t *testing.T, d *Data) {
			leader := leading(t, openMem(t), 1)
			storeKeys(t, leader, 1, append(keysNamed("old", 5), keys...), "v")
			install(t, d.store, 1, streamed(t, leader))
		},
	} {
		for when, scanned := range map[string]int{"before the scan": 0, "during the scan": 1, "after the scan": warmStepBytes} {
			t.Run(name+" "+when, func(t *testing.T) {
				d := leading(t, openCached(t, 1, 1<<20), 1)
				storeKeys(t, d, 1, keysNamed("old", 5), "v")
				d.restartKeyFilter(1, keyfilter.MinBytes)
				testkit.Must(t, d.fillKeyFilter(t.Context(), 1, int64(scanned)))
				write(t, d)
				for range 2 {
					if got := look(t, d, 1, append(keysNamed("old", 5), keys...)...); slices.Contains(got, "-") {
						t.Errorf("pairs are missing: %s", got)
					}
					testkit.Must(t, d.fillKeyFilter(t.Context(), 1, warmStepBytes))
				}
			})
		}
	}
}

func TestKeyFiltersOfSplitShardsHideNoPair(t *testing.T) {
	s, stored := openCached(t, 1, 1<<20), keysNamed("stored", 100)
	parent := leading(t, s, 1)
	storeKeys(t, parent, 1, stored, "v")
	storeKeys(t, parent, 2, stored, "v")
	for _, d := range []*Data{parent, split(t, parent, 2, sharding.Slots/2)} {
		if slices.Contains(look(t, d, 2, ownKeys(d, 2, stored)...), "-") {
			t.Errorf("shard %d lacks pairs after the split", d.shard)
		}
		d.restartKeyFilter(2, keyfilter.MinBytes)
		for range stored {
			testkit.Must(t, d.fillKeyFilter(t.Context(), 2, 1))
		}
		wantFiltered(t, "after a scan", d, 2, stored)
	}
}

// Warming skips a bucket whose own pass has ended, even if that pass gave up early.
func TestWarmingCompletesNoFilterThatItSkips(t *testing.T) {
	s, stored := openMem(t), keysNamed("stored", 100)
	d := leading(t, s, 1)
	storeKeys(t, d, 1, stored, "v")
	install(t, s, 1, streamed(t, d))
	storeKeys(t, d, 1, []string{"another"}, "v")
	d.updateWarming(s.demand.Rank())
	d.warming.passes[1] = &pass{bucket: 1}
	testkit.Must(t, s.warmCache(t.Context()))
	if slices.Contains(look(t, d, 1, stored...), "-") {
		t.Error("the bucket has lost pairs")
	}
}

// Between the two steps of a restore, Pebble has pairs that the filter has never seen.
func TestAKeyFilterIsIgnoredDuringARestore(t *testing.T) {
	s, leader := openMem(t), leading(t, openMem(t), 1)
	d := leading(t, s, 1)
	mustApply(t, leader, set(2, 1, "k", "v"))
	_, err := s.Stage(1, strings.NewReader(string(streamed(t, leader))))
	testkit.Must(t, errors.Join(err, d.Drain()))
	testkit.Must(t, s.replace(1, s.staged(1).tables.Paths, shardSpan(1)))
	if got := look(t, d, 1, "k"); got[0] != "v@2" {
		t.Errorf("read %s, want v@2", got[0])
	}
}

// A reader checks the newest keys while the filter is restarted, filled by both kinds of scans, and grows.
func TestKeyFiltersAreFilledBesideWrites(t *testing.T) {
	const perWrite = 10
	s := openCached(t, 24<<10, 16<<10)
	d, keys := leading(t, s, 1), keysNamed("key", 300*perWrite)
	var written atomic.Int64
	var all sync.WaitGroup
	repeat := func(do func() error) {
		all.Go(func() {
			for written.Load() < int64(len(keys)) {
				if err := do(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	repeat(func() error {
		d.restartKeyFilter(1, keyfilter.MinBytes)
		return d.fillKeyFilter(t.Context(), 1, rand.Int64N(1<<20))
	})
	repeat(func() error {
		clearCache(d)
		d.cold.Store(true)
		return s.warmCache(t.Context())
	})
	repeat(func() error {
		end := written.Load()
		newest := keys[max(end-20*perWrite, 0):end]
		return d.Get(1, newest, func(i int, p Pair) error {
			if !p.Found() {
				return fmt.Errorf("%s is missing", newest[i])
			}
			return nil
		})
	})
	defer all.Wait()
	defer written.Store(int64(len(keys)))
	for some := range slices.Chunk(keys, perWrite) {
		storeKeys(t, d, 1, some, "v")
		written.Add(perWrite)
	}
}
