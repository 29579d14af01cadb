package fsm

import (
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
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// pebbleHas reports whether Pebble itself has a pair of bucket 1.
func pebbleHas(t *testing.T, s *Store, d *Data, key string) bool {
	t.Helper()
	value, err := pebblerow.Get(s.db, layout.PairKey(d.keyspace(), 1, []byte(key)))
	if err != nil {
		t.Fatal(err)
	}
	return value != nil
}

// Rows stay in the buffer, which is bounded, and move to Pebble for reads that need them there.
func TestRowsWaitInTheBuffer(t *testing.T) {
	for name, read := range map[string]func(s *Store, d *Data) error{
		"list": func(_ *Store, d *Data) error {
			keys, _, err := listed(d, Listing{Bucket: 1, MaxKeys: 10, MaxBytes: 1000})
			if !slices.Equal(keys, []string{"k"}) {
				t.Errorf("listed %q", keys)
			}
			return err
		},
		"flush":  func(s *Store, _ *Data) error { return s.Flush() },
		"shards": func(s *Store, _ *Data) error { _, err := s.Shards(); return err },
		"large value": func(_ *Store, d *Data) error {
			return d.Apply([]Entry{set(3, 1, "large", strings.Repeat("v", rowtable.MaxRowBytes))})[0].Err
		},
		"drop of another bucket": func(_ *Store, d *Data) error {
			return d.Apply([]Entry{{Index: 3, Term: 1, Command: codec.AppendDrop(nil, 2)}})[0].Err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openMem(t)
			d := leading(t, s, 1)
			mustApply(t, d, set(2, 1, "k", "v"))
			if pebbleHas(t, s, d, "k") {
				t.Error("the row was not buffered")
			}
			before := s.Stats()
			if got := look(t, d, 1, "k", "missing"); !slices.Equal(got, []string{"v@2", "-"}) {
				t.Errorf("read %q", got)
			}
			if after := s.Stats(); after.ValueHits-before.ValueHits != 2 || after.ValueMisses != before.ValueMisses {
				t.Errorf("%d hits and %d misses, want 2 and 0", after.ValueHits-before.ValueHits, after.ValueMisses-before.ValueMisses)
			}
			if err := read(s, d); err != nil {
				t.Fatal(err)
			}
			if !pebbleHas(t, s, d, "k") {
				t.Error("the row is not in Pebble")
			}
			if got := look(t, d, 1, "k"); got[0] != "v@2" {
				t.Errorf("read %q", got)
			}
		})
	}
}

// All shards' buffers together stay within their limit, and within twice that while rows move.
func TestBuffersAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	const bound, shards = 1 << 20, 4
	s := openCached(t, 1, bound)
	value := strings.Repeat("v", 1000)
	var all []*Data
	for i := range shards {
		all = append(all, leading(t, s, sharding.Shard(i+1)))
	}
	const last = 2000
	moved := false
	for index := uint64(2); index <= last; index++ {
		for _, d := range all {
			mustApply(t, d, set(index, 1, fmt.Sprint("k", index), value))
			moved = moved || pebbleHas(t, s, d, "k2")
		}
		if got := s.Stats().BufferBytes; got > 2*bound {
			t.Fatalf("%d bytes are buffered at %d, want at most %d", got, index, 2*bound)
		}
		for _, d := range all {
			if size := d.memory.Size(); size > bound/shards*3/2 { // a table that moves had this size before
				t.Errorf("a table takes %d bytes, want at most %d", size, bound/shards*3/2)
			}
		}
	}
	if !moved {
		t.Error("nothing was moved")
	}
	for _, d := range all {
		if got := look(t, d, 1, "k2", fmt.Sprint("k", last)); got[0] != value+"@2" || got[1] != fmt.Sprintf("%s@%d", value, last) {
			t.Errorf("read %.20q", got)
		}
	}
}

// Rows begin to move before the buffer is full.
func TestRowsMoveBeforeTheBufferIsFull(t *testing.T) {
	const share = 100 << 10
	s := openCached(t, 1, share)
	d := leading(t, s, 1)
	value := strings.Repeat("v", 1000)
	for index := uint64(2); !d.shouldDrain(); index++ {
		mustApply(t, d, set(index, 1, fmt.Sprint("k", index), value))
	}
	testkit.Await(t, "the rows have moved to Pebble", func() bool { return s.Stats().BufferMoves > 0 })
	if got := look(t, d, 1, "k2"); got[0] != value+"@2" {
		t.Errorf("read %.20q", got)
	}
}

// Close waits for a move in the background, also for one that has not begun.
func TestCloseWaitsForMoves(t *testing.T) {
	value := strings.Repeat("v", 1000)
	for range 20 {
		s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: 1, WriteBufferBytes: 100 << 10})
		d := leading(t, s, 1)
		for index := uint64(2); !d.buffer.soon.Load(); index++ {
			mustApply(t, d, set(index, 1, fmt.Sprint("k", index), value))
		}
		closeStore(t, s)
		if d.buffer.soon.Load() {
			t.Fatal("the store is closed, and a move is not over")
		}
	}
}

// Pebble flushes a large move by itself. Each needs memory until then, and lends it to the next.
func TestLargeMoves(t *testing.T) {
	testkit.SkipIfShort(t)
	fs := vfs.NewCrashableMem()
	s := openWith(t, fs, Config{ValueCacheBytes: 1, WriteBufferBytes: 4 * largeBatchBytes})
	defer func() { closeStore(t, s) }()
	d := leading(t, s, 1)
	keys, pairs := numberedPairs(largeBatchBytes/20_000+1, strings.Repeat("v", 20_000))
	for index := uint64(2); index <= 3; index++ {
		for some := range slices.Chunk(pairs, 200) {
			mustApply(t, d, set(d.Position().Index+1, index, some...))
		}
		if err := d.Drain(); err != nil {
			t.Fatal(err)
		}
	}
	s.buffers.largeMove <- struct{}{} // once the second one is flushed
	<-s.buffers.largeMove
	if s.blocks.Lent() {
		t.Error("the block cache has kept the room of a large move")
	}
	crashed := openOn(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	defer closeStore(t, crashed)
	after := dataOf(t, crashed, 1)
	if got := look(t, after, 3, keys[0], keys[len(keys)-1]); after.Position() != d.Position() || slices.Contains(got, "-") {
		t.Errorf("after a crash, the shard is at %v and has %.5q, want %v and both pairs", after.Position(), got, d.Position())
	}
}

// A read of one cached key and one that is not, while restores change both, sees the old state or
// the new one.
func TestOneStateWhileRestoring(t *testing.T) {
	s := openCached(t, 1<<20, 0)
	d := leading(t, s, 1)
	large := func(value string) string { return strings.Repeat(value, 4<<10) } // not cached
	var streams [][]byte
	for i, value := range []string{"1", "2"} {
		mustApply(t, d, set(uint64(2+i), 1, "a", value, "b", large(value)))
		streams = append(streams, streamed(t, d))
	}
	var stop atomic.Bool
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for !stop.Load() {
				var versions []uint64
				err := d.Get(1, []string{"a", "b"}, func(_ int, p Pair) error {
					versions = append(versions, p.Version)
					return nil
				})
				if err != nil || versions[0] != versions[1] {
					t.Errorf("read versions %d, %v", versions, err)
					return
				}
			}
		})
	}
	for i := range 60 {
		install(t, s, 1, streams[i%2])
	}
	stop.Store(true)
	readers.Wait()
}
