package fsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// numberedPairs returns keys, and the arguments of set that give each of them a value.
func numberedPairs(n int, value string) (keys, keysAndValues []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("key-%d", i))
		keysAndValues = append(keysAndValues, keys[i], value)
	}
	return keys, keysAndValues
}

// tendOnce runs the tasks of RunCache in turn. Warming decides what is pruned, and then uses the room.
func tendOnce(ctx context.Context, s *Store) error {
	return errors.Join(s.warmCache(ctx), s.pruneCache(ctx), s.warmCache(ctx), s.reviewKeyFilters(ctx))
}

func tend(t *testing.T, s *Store) {
	t.Helper()
	if err := tendOnce(t.Context(), s); err != nil {
		t.Fatal(err)
	}
}

// Cached values follow their rows when these are changed, deleted or replaced.
func TestValueCacheFollowsTheRows(t *testing.T) {
	s := openCached(t, 1<<20, 1)
	d := leading(t, s, 1)
	want := func(what string, misses uint64, values ...string) {
		t.Helper()
		before := s.Stats().ValueMisses
		for range 2 {
			if got := look(t, d, 1, "a", "b", "c"); !slices.Equal(got, values) {
				t.Errorf("%s: %.20q, want %.20q", what, got, values)
			}
		}
		if got := s.Stats().ValueMisses - before; got != misses {
			t.Errorf("%s: %d misses in two reads, want %d", what, got, misses)
		}
	}
	mustApply(t, d, set(2, 1, "a", "1", "b", "1", "c", "1"), set(3, 2, "a", "other bucket"))
	want("written", 0, "1@2", "1@2", "1@2")
	mustApply(t, d, set(4, 1, "a", "2"), del(5, 1, "b"))
	want("changed", 2, "2@4", "-", "1@2")
	large := strings.Repeat("L", 100<<10)
	mustApply(t, d, set(6, 1, "b", "small"), set(7, 1, "c", large))
	want("too large", 2, "2@4", "small@6", large+"@7")
	mustApply(t, d, set(8, 1, "c", "1"))
	stream := streamed(t, d)
	mustApply(t, d, set(9, 1, "a", "3", "b", "3", "c", "3"))
	want("ahead", 0, "3@9", "3@9", "3@9")
	install(t, s, 1, stream)
	want("restored", 3, "2@4", "small@6", "1@8")
}

// A reader that has found a row in Pebble must not cache it if the key was written meanwhile.
func TestOutdatedRowsAreNotCached(t *testing.T) {
	for name, meanwhile := range map[string]func(s *Store, d *Data){
		"buffered": func(_ *Store, d *Data) { mustApply(t, d, del(3, 1, "k")) },
		"moved": func(_ *Store, d *Data) {
			mustApply(t, d, del(3, 1, "k"))
			if d.Drain() != nil {
				t.Fatal("not drained")
			}
		},
		"bypassed": func(_ *Store, d *Data) {
			mustApply(t, d, del(3, 1, "k"), set(4, 1, "large", strings.Repeat("v", rowtable.MaxRowBytes)))
		},
		"restored": func(s *Store, _ *Data) { install(t, s, 1, streamed(t, leading(t, openMem(t), 1))) },
	} {
		t.Run(name, func(t *testing.T) {
			s := openMem(t)
			d := leading(t, s, 1)
			mustApply(t, d, set(2, 1, "k", "old"))
			if d.Drain() != nil {
				t.Fatal("not drained")
			}
			at, epoch := layout.PairKey(d.keyspace(), 1, []byte("k")), d.memory.Epoch()
			old, err := pebblerow.Get(s.db, at)
			if err != nil {
				t.Fatal(err)
			}
			meanwhile(s, d)
			d.memory.Offer([]valuecache.Item{shardmem.Item(at, old)}, &shardmem.Source{Keyspace: d.keyspace(), Epoch: epoch})
			if got := look(t, d, 1, "k"); got[0] != "-" {
				t.Errorf("read %s, want nothing", got[0])
			}
		})
	}
}

// Every entry writes all keys. Readers see one version of them, and never an outdated one, while the
// cache is warmed, evicts and is bypassed.
func TestOneStateWithASmallCache(t *testing.T) {
	s := openCached(t, 48<<10, 400<<10)
	d := leading(t, s, 1)
	keys, pairs := numberedPairs(200, strings.Repeat("v", 200))
	mustApply(t, d, set(2, 1, pairs...))
	var stop atomic.Bool
	var all sync.WaitGroup
	all.Go(func() {
		for !stop.Load() {
			clearCache(d)
			d.cold.Store(true)
			if err := tendOnce(t.Context(), s); err != nil {
				t.Error(err)
			}
		}
	})
	var reads atomic.Int64
	for range 2 {
		all.Go(func() {
			for !stop.Load() {
				minVersion, first := d.Position().Index, uint64(0)
				err := d.Get(1, keys, func(i int, p Pair) error {
					if i == 0 {
						first = p.Version
					}
					if p.Version != first || first < minVersion {
						return fmt.Errorf("key %d has version %d and the first one %d, want the same and at least %d", i, p.Version, first, minVersion)
					}
					return nil
				})
				reads.Add(1)
				if err != nil {
					t.Error(err)
					stop.Store(true)
				}
			}
		})
	}
	for index := uint64(3); (index < 100 || reads.Load() < 100) && !stop.Load(); index++ {
		written := pairs
		if index%5 == 0 {
			written = append(slices.Clone(pairs), "large", strings.Repeat("v", rowtable.MaxRowBytes))
		}
		mustApply(t, d, set(index, 1, written...))
		if index%2 == 0 && d.Drain() != nil {
			t.Error("not drained")
		}
	}
	stop.Store(true)
	all.Wait()
}

func TestTheCacheIsWarmedAndPruned(t *testing.T) {
	const n = 1000
	fs := vfs.NewMem()
	s := openOn(t, fs)
	keys, pairs := numberedPairs(n, strings.Repeat("v", 100))
	mustApply(t, leading(t, s, 1), set(2, 1, pairs...), set(3, 2, pairs...))
	closeStore(t, s)
	s = openOn(t, fs)
	defer func() { closeStore(t, s) }()
	want := func(when string, pairs uint64) {
		t.Helper()
		select {
		case <-s.warmingDue:
		case <-s.pruningDue:
		default:
			t.Errorf("%s: no task is due", when)
		}
		tend(t, s)
		if s.Stats().ValuePairs != pairs {
			t.Errorf("%s: %d pairs are cached, want %d", when, s.Stats().ValuePairs, pairs)
		}
	}
	d := dataOf(t, s, 1)
	mustApply(t, d, del(4, 1, keys[0])) // only in the buffer
	want("after a start", 2*n-1)
	if got := look(t, d, 1, keys...); got[0] != "-" || !strings.HasSuffix(got[1], "v@2") || s.Stats().ValueMisses > 0 {
		t.Errorf("read %.10q with %d misses", got[:2], s.Stats().ValueMisses)
	}
	stream := streamed(t, d)
	install(t, s, 1, stream)
	want("after a restore", 2*n-1)
	run1(t, d, codec.AppendDrop(nil, 2))
	want("after a bucket was dropped", n-1)
	split(t, d, 2, sharding.Slots/2)
	want("after a split", n-1)
	if err := s.Drop(1); err != nil {
		t.Fatal(err)
	}
	left := slices.DeleteFunc(keys[1:], func(key string) bool { return sharding.SlotOf(sharding.HashString(1, key)) < sharding.Slots/2 })
	want("after a shard was dropped", uint64(len(left)))
}

func TestWarmingEndsWhenTheCacheIsFull(t *testing.T) {
	s := openCached(t, 100<<10, 1)
	d := leading(t, s, 1)
	_, pairs := numberedPairs(2000, strings.Repeat("v", 200))
	mustApply(t, d, set(2, 1, pairs...))
	clearCache(d)
	tend(t, s)
	if got := s.Stats(); got.ValueBytes > got.ValueLimit || got.ValueBytes < got.ValueLimit*3/4 || d.warming.whole.next == "" {
		t.Errorf("%d of %d bytes are used, and warming would continue at %x", got.ValueBytes, got.ValueLimit, d.warming.whole.next)
	}
}

func clearCache(d *Data) { d.memory.Prune(func(uint64, []byte) bool { return true }, nil) }

// inMemory looks a key up without Pebble. It returns the pair's row, and the head that the shard remembers.
func inMemory(t testing.TB, d *Data, bucket uint64, key string) (row, head []byte) {
	var l shardmem.Lookup
	l.Begin(bucket, []string{key})
	testkit.Must(t, d.memory.Read(&l, func() error {
		row, head = slices.Clone(l.Rows[0]), l.Head(l.DiskKey(0))
		return nil
	}))
	return row, head
}
