package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// smallDisk is a disk in memory whose last 4 MiB are only for essential writes, as on a node with 256 MiB.
type smallDisk struct {
	t    *testing.T
	fs   vfs.FS
	size atomic.Int64
}

func newSmallDisk(t *testing.T) *smallDisk {
	d := &smallDisk{t: t, fs: vfs.NewMem()}
	d.size.Store(math.MaxInt64)
	return d
}

func (d *smallDisk) used() (bytes int64) {
	names, _ := d.fs.List(testDir) // it does not exist at first
	for _, name := range names {
		if info, err := d.fs.Stat(d.fs.PathJoin(testDir, name)); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

func (d *smallDisk) free() int64 { return d.size.Load() - d.used() }

func (d *smallDisk) open(useDisk func(int64) bool) *Store {
	return openWith(d.t, d.fs, Config{
		WorkBytes: 16 << 20, DiskLow: func() bool { return true }, UseDisk: useDisk,
		measure: func(string) (diskspace.Usage, error) {
			return diskspace.Usage{Size: d.size.Load(), Free: d.free()}, nil
		},
	})
}

func (d *smallDisk) use(bytes int64) bool {
	if d.free() < 0 {
		d.t.Errorf("the disk has overflowed by %d bytes", -d.free())
	}
	return d.free()-bytes >= 4<<20
}

// Each shard has 8 MiB in the last level, and layers of new copies that each span all of it. After a restart it
// has no notes, and there are no tombstones.
func TestAStoreCompactsItsWayOut(t *testing.T) {
	testkit.Slow(t)
	const (
		shards     = 3
		values     = 256
		valueBytes = 32 << 10
		parts      = 8
		layers     = 6
	)
	for name, compact := range map[string]func(*testing.T, *Store) error{
		"everything": func(t *testing.T, s *Store) error { return s.CompactAll(t.Context()) },
		"a range": func(t *testing.T, s *Store) error {
			return s.compactions.Compact(t.Context(), pebble.KeyRange{Start: keyspaceRows(1).Start, End: keyspaceRows(shards).End})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var full atomic.Bool
				disk := newSmallDisk(t)
				s := disk.open(func(int64) bool { return !full.Load() })
				var writers []*shardWriter
				for shard := range sharding.Shard(shards) {
					w := &shardWriter{t: t, d: leading(t, s, 1+shard)}
					for part := range parts {
						w.fill(1, fmt.Sprint(part, "/"), values/parts, valueBytes, 0)
					}
					writers = append(writers, w)
				}
				if err := s.CompactAll(t.Context()); err != nil {
					t.Fatal(err)
				}
				full.Store(true)
				for part := range layers {
					for _, w := range writers {
						w.fill(1, fmt.Sprint(part, "/"), values/parts, valueBytes, 0)
						if err := s.Flush(); err != nil {
							t.Fatal(err)
						}
					}
				}
				want := dump(t, s)
				closeStore(t, s)

				disk.size.Store(disk.used() + 7<<19)
				s = disk.open(disk.use)
				defer closeStore(t, s)
				time.Sleep(time.Minute)
				if disk.free() > 4<<20 {
					t.Fatal("Pebble has freed the space by itself: the test shows nothing")
				}
				err := compact(t, s)
				synctest.Wait()
				if err != nil || disk.used() > shards*values*valueBytes+1<<20 {
					t.Errorf("the store has %d bytes, want about %d; error %v", disk.used(), shards*values*valueBytes, err)
				}
				if s.compactions.Suspended() {
					t.Error("Pebble's own compactions are still suspended")
				}
				if !slices.Equal(dump(t, s), want) {
					t.Error("the rows have changed")
				}
			})
		})
	}
}

// A part of a table that overlaps nothing in the last level moves there without being rewritten.
func TestCutTablesLeaveNoFilesBehind(t *testing.T) {
	t.Parallel()
	s := newSmallDisk(t).open(nil)
	defer closeStore(t, s)
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	for _, prefix := range []string{"a", "b"} {
		w.fill(1, prefix, 32, 300<<10, 0)
		if err := s.CompactAll(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if m := s.db.Metrics(); m.Table.BackingTableCount != 0 {
		t.Errorf("%d files with %d bytes remain for parts of tables", m.Table.BackingTableCount, m.Table.BackingTableSize)
	}
}

func TestNoRowHasTheKeyOfAGap(t *testing.T) {
	s := openMem(t)
	d := manyKeys(t, s, 1)
	run1(t, d, codec.AppendSetFor(nil, by(1, 1, 0), 1, time.Hour, []kv.Pair{{Key: "\x00", Value: []byte("v")}}))
	buildAll(t, s)
	keys := [][]byte{[]byte(string(layout.ShardPrefix(sharding.Meta)) + layout.RecordKey), indexPrefix(1, 1), layout.AppendPairKey(nil, 1, 1, math.MaxUint64, "")}
	for _, row := range dump(t, s) {
		var key []byte
		if _, err := fmt.Sscanf(row, "%x", &key); err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	for _, key := range keys {
		before, after := gapBefore(key), gapAfter(key)
		if bytes.Compare(before, key) >= 0 || bytes.Compare(after, key) <= 0 {
			t.Fatalf("%x is not between its gaps %x and %x", key, before, after)
		}
		if !bytes.Equal(gapBefore(before), before) || !bytes.Equal(gapBefore(after), after) {
			t.Fatalf("the gaps %x and %x of %x could be keys of rows", before, after, key)
		}
	}
}

func TestCutsKeepDeletionsAndConcurrentWrites(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s, plain := newSmallDisk(t).open(nil), openMem(t)
	defer closeStore(t, s)
	writers := []*shardWriter{{t: t, d: leading(t, s, 1)}, {t: t, d: leading(t, plain, 1)}}
	random := rand.New(rand.NewPCG(1, 1))
	compacted := make(chan error, 1)
	compacted <- nil
	for round := range uint64(8) {
		n, ttl := 50+random.IntN(100), time.Duration(random.IntN(2))*time.Hour
		for _, w := range writers {
			keys := w.fill(1, fmt.Sprint(round%3), n, 8<<10, ttl)
			w.fill(2+round, "k", n, 8<<10, 0)
			w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys[:n/3]))
			if round%2 == 1 {
				w.apply(codec.AppendDrop(nil, 1+round))
			}
		}
		if err := errors.Join(<-compacted, s.Flush()); err != nil {
			t.Fatal(err)
		}
		go func() { compacted <- s.CompactAll(t.Context()) }()
	}
	if err := <-compacted; err != nil || !slices.Equal(dump(t, s), dump(t, plain)) {
		t.Errorf("the rows differ from those of a store without cuts; error %v", err)
	}
}

func TestNotesOutlastAFailedCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		s := openWith(t, vfs.NewMem(), Config{UseDisk: func(int64) bool { return !full.Load() }})
		defer closeStore(t, s)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		w.fill(1, "small", 2000, 10, 0) // so that Pebble underestimates what the tombstone deletes
		large := w.fill(1, "large", 1, 4<<20, 0)
		if err := s.CompactAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		full.Store(true)
		w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, large))
		if _, err := s.Reclaim(t.Context()); !errors.Is(err, ErrNoRoom) {
			t.Fatalf("without room: %v", err)
		}
		full.Store(false)
		if _, err := s.Reclaim(t.Context()); err != nil || tableBytesOf(s) > 1<<20 {
			t.Errorf("with room, the tables still have %d bytes; error %v", tableBytesOf(s), err)
		}
	})
}

func TestCompactingDoesNotWaitForeverForAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSmallDisk(t).open(nil)
		defer closeStore(t, s) // ends the scan
		if _, err := leading(t, s, 1).Scan(); err != nil {
			t.Fatal(err)
		}
		if err := s.compactions.Compact(t.Context(), keyspaceRows(1)); !errors.Is(err, ErrNoRoom) {
			t.Errorf("got %v, want %v", err, ErrNoRoom)
		}
	})
}

func TestAFlushWaitsForTheSpaceOfAFailingCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSmallDisk(t)
		s := disk.open(disk.use)
		defer closeStore(t, s)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		w.fill(1, "old", 512, 32<<10, 0)
		if err := s.CompactAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		disk.size.Store(disk.used() + 10<<20)
		w.fill(1, "few", 16, 32<<10, 0)
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		compacted, all := make(chan error), keyspaceRows(1)
		go func() { compacted <- s.db.Compact(t.Context(), all.Start, all.End, false) }()
		synctest.Wait()
		w.fill(1, "many", 192, 32<<10, 0)
		if err := s.Flush(); err != nil {
			t.Error(err)
		}
		if err := <-compacted; !errors.Is(err, ErrNoRoom) {
			t.Errorf("the compaction ended with %v, want %v", err, ErrNoRoom)
		}
	})
}

func TestAFlushedStoreNeedsNoRoomForAFlush(t *testing.T) {
	s := openMem(t)
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	for range 2 {
		w.fill(1, "k", 64, 32<<10, 0)
		if err := w.d.Drain(); err != nil || s.DiskUse().Unflushed < 2<<20 {
			t.Errorf("with 2 MiB in memtables: %+v, error %v", s.DiskUse(), err)
		}
		if err := s.Flush(); err != nil || s.DiskUse().Unflushed != 0 {
			t.Errorf("after a flush: %+v, error %v", s.DiskUse(), err)
		}
	}
}

func TestOnlyLeftoversAreRemoved(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	(&shardWriter{t: t, d: leading(t, s, 1)}).fill(1, "k", 64, 1<<10, 0)
	if err := errors.Join(s.Flush(), s.cutTables(t.Context(), layout.AppendPrefix(nil, 1, 1))); err != nil { // parts have numbers without files
		t.Fatal(err)
	}
	want, leftover := dump(t, s), filepath.Join(dir, "009999.sst")
	if err := errors.Join(s.Close(), os.WriteFile(leftover, nil, 0o600), RemoveLeftovers(dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(leftover); err == nil {
		t.Error("the leftover still exists")
	}
	if s, err = Open(Config{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, s)
	if !slices.Equal(dump(t, s), want) {
		t.Error("the rows have changed")
	}
}

func TestAChangeOfTheManifestUsesTheReserve(t *testing.T) {
	var used atomic.Int64
	s := newSmallDisk(t).open(func(bytes int64) bool { return used.Add(bytes) > 0 })
	defer closeStore(t, s)
	leading(t, s, 1)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	before := used.Load()
	if err := s.Drop(1); err != nil || used.Load() == before {
		t.Errorf("dropping a shard has accounted for %d bytes; error %v", used.Load()-before, err)
	}
}

func TestAFlushInProgressCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written atomic.Int64
		resume := make(chan struct{})
		s := openWith(t, vfs.NewMem(), Config{UseDisk: func(bytes int64) bool {
			if written.Add(bytes) > 3<<20 {
				<-resume
			}
			return true
		}})
		defer closeStore(t, s)
		defer close(resume)
		(&shardWriter{t: t, d: leading(t, s, 1)}).fill(1, "k", 128, 32<<10, 0)
		go func() { _ = s.Flush() }() // the store reports failures
		synctest.Wait()
		if s.DiskUse().Unflushed > 3<<19 {
			t.Errorf("after 3 of 4 MiB, %d bytes count as unflushed", s.DiskUse().Unflushed)
		}
	})
}
