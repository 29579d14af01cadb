package fsm

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// shardWriter applies commands to a shard, with the next index and a time that a test sets.
type shardWriter struct {
	t     *testing.T
	d     *Data
	index uint64
	time  uint64
}

func (w *shardWriter) apply(command []byte) {
	w.t.Helper()
	w.index++
	if r := w.d.Apply([]Entry{{Index: 1 + w.index, Term: 1, Time: w.time, Command: command}})[0]; r.Err != nil {
		w.t.Fatal(r.Err)
	}
}

// fill writes incompressible values, and returns their keys.
func (w *shardWriter) fill(bucket uint64, prefix string, n, size int, ttl time.Duration) (keys []string) {
	random := rand.NewChaCha8([32]byte{})
	for i := range n {
		p := kv.Pair{Key: fmt.Sprint(prefix, i), Value: make([]byte, size)}
		_, _ = random.Read(p.Value) // never fails
		w.apply(codec.AppendSetFor(nil, codec.Origin{}, bucket, ttl, []kv.Pair{p}))
		keys = append(keys, p.Key)
	}
	return keys
}

// tableBytesOf returns the size of a store's live tables.
func tableBytesOf(s *Store) int64 { return s.db.Metrics().Total().TablesSize }

func TestDeletedDataFreesItsSpace(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const kept, deleted = 4 << 20, 8 << 20
	for name, write := range map[string]func(w *shardWriter) (remove func()){
		"a bucket": func(w *shardWriter) func() {
			w.fill(2, "d", deleted>>10, 1<<10, 0)
			return func() { w.apply(codec.AppendDrop(nil, 2)) }
		},
		"a bucket with few keys": func(w *shardWriter) func() {
			w.fill(2, "d", 8, deleted/8, 0)
			return func() { w.apply(codec.AppendDrop(nil, 2)) }
		},
		"small keys": func(w *shardWriter) func() {
			keys := w.fill(1, "d", deleted>>10, 1<<10, 0)
			return func() { w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys)) }
		},
		"one large key": func(w *shardWriter) func() {
			keys := w.fill(1, "d", 1, deleted, 0)
			return func() { w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys)) }
		},
		"expired keys": func(w *shardWriter) func() {
			w.fill(1, "d", deleted>>10, 1<<10, time.Second)
			return func() {
				w.time = 2000
				w.apply(codec.AppendSweep(nil, deleted))
			}
		},
		"before a restart": func(w *shardWriter) func() {
			keys := w.fill(1, "d", deleted>>10, 1<<10, 0)
			return func() {
				w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys))
				_ = w.d.store.Flush()
				w.d.store.compactions.Garbage = compaction.Garbage{}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var low atomic.Bool
			low.Store(true)
			s := openWith(t, vfs.NewMem(), Config{DiskLow: low.Load})
			defer closeStore(t, s)
			w := &shardWriter{t: t, d: leading(t, s, 1)}
			keys := w.fill(1, "k", kept>>10, 1<<10, 0)
			remove := write(w)
			if err := errors.Join(s.Flush(), s.compactions.Compact(t.Context(), keyspaceRows(1))); err != nil {
				t.Fatal(err)
			}
			if freed, err := s.Reclaim(t.Context()); freed != 0 || err != nil {
				t.Fatalf("before any deletion, Reclaim returned %d, %v", freed, err)
			}
			remove()
			low.Store(false)
			// Pebble's estimates arrive in the background.
			for end := time.Now().Add(testkit.Limit); tableBytesOf(s) > kept+deleted/8; time.Sleep(10 * time.Millisecond) {
				if _, err := s.Reclaim(t.Context()); err != nil || time.Now().After(end) {
					t.Fatalf("the tables have %d bytes, want about %d; error %v", tableBytesOf(s), kept, err)
				}
			}
			err := w.d.Get(1, keys[:1000], func(i int, p Pair) error {
				if len(p.Value) != 1<<10 {
					return fmt.Errorf("%s has %d bytes", keys[i], len(p.Value))
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestAFewDeletionsAreNotWorthACompaction(t *testing.T) {
	t.Parallel()
	var low atomic.Bool
	s := openWith(t, vfs.NewMem(), Config{DiskLow: low.Load})
	defer closeStore(t, s)
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	keys := w.fill(1, "k", 2000, 8<<10, 0)
	if err := errors.Join(s.Flush(), s.compactions.Compact(t.Context(), keyspaceRows(1))); err != nil {
		t.Fatal(err)
	}
	w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys[:64]))
	for _, eager := range []bool{false, true} {
		low.Store(eager)
		if freed, err := s.Reclaim(t.Context()); err != nil || freed > 0 != eager {
			t.Errorf("with 3 %% deleted and eager %v, Reclaim returned %d, %v", eager, freed, err)
		}
	}
}

func TestACompactionWithoutRoomIsNotFatal(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	var open atomic.Int64
	s := openWith(t, countingFS{vfs.NewMem(), &open}, Config{UseDisk: func(int64) bool { return !full.Load() }})
	defer func() {
		closeStore(t, s)
		if open.Load() != 0 {
			t.Errorf("%d tables are still open and keep their disk space, want 0", open.Load())
		}
	}()
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	full.Store(true)
	for range 2 {
		w.fill(1, "k", 100, 4<<10, 0) // more than a chunk, so that a write fails in the middle of a table
		if err := s.Flush(); err != nil {
			t.Fatalf("a flush must continue: %v", err)
		}
	}
	if err := s.compactions.Compact(t.Context(), keyspaceRows(1)); !errors.Is(err, ErrNoRoom) {
		t.Errorf("a compaction without room: %v", err)
	}
	full.Store(false)
	if err := errors.Join(s.compactions.Compact(t.Context(), keyspaceRows(1)), s.Flush()); err != nil {
		t.Errorf("a compaction with room: %v", err)
	}
}

func TestReclaimWaitsForScansOnALowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{DiskLow: func() bool { return true }})
		defer closeStore(t, s)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		keys := w.fill(1, "k", 128, 8<<10, 0)
		if err := errors.Join(s.Flush(), s.compactions.Compact(t.Context(), keyspaceRows(1))); err != nil {
			t.Fatal(err)
		}
		scan, err := w.d.Scan()
		if err != nil {
			t.Fatal(err)
		}
		w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys[:64]))
		done := make(chan error, 1)
		go func() {
			_, err := s.Reclaim(t.Context())
			done <- err
		}()
		time.Sleep(time.Second)
		if len(done) > 0 {
			t.Error("Reclaim has rewritten the tables of an open scan")
		}
		if err := errors.Join(scan.Close(), <-done); err != nil || tableBytesOf(s) > 80*8<<10 {
			t.Errorf("after the scan, the tables have %d bytes; error %v", tableBytesOf(s), err)
		}
	})
}

func TestAFullDiskStillRemovesIndexes(t *testing.T) {
	s := openMem(t)
	d, random := manyKeys(t, s, 1), rand.NewChaCha8([32]byte{})
	for range 1000 {
		key := make([]byte, 500)
		_, _ = random.Read(key) // never fails
		run1(t, d, set(0, 1, hex.EncodeToString(key), "").Command)
	}
	buildAll(t, s)
	if err := errors.Join(s.Flush(), s.compactions.Compact(t.Context(), keyspaceRows(indexKeyspace))); err != nil {
		t.Fatal(err)
	}
	before := tableBytesOf(s)
	run1(t, d, order(1, 6, false))
	run1(t, d, order(2, 7, true))
	for worked := true; worked; {
		worked, _ = s.BuildIndexes(true) // the store reports failures
	}
	if _, err := s.Reclaim(t.Context()); err != nil || tableBytesOf(s) > before-256<<10 || d.Indexed(2) {
		t.Errorf("%d of %d bytes are left, a new index was built: %v; error %v", tableBytesOf(s), before, d.Indexed(2), err)
	}
	buildAll(t, s)
	if !d.Indexed(2) {
		t.Error("building does not resume")
	}
}

func TestAStagingCountsOnlyForWhatItAdds(t *testing.T) {
	const old = 256 << 10
	s, leader := openMem(t), &shardWriter{t: t, d: leading(t, openMem(t), 1)}
	(&shardWriter{t: t, d: leading(t, s, 1)}).fill(1, "k", old>>10, 1<<10, 0)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	leader.fill(1, "k", 3*old>>10, 1<<10, 0)
	if _, err := s.Stage(1, bytes.NewReader(streamed(t, leader.d))); err != nil {
		t.Fatal(err)
	}
	if got := s.DiskUse().Transient; got < old || got > old*5/4 {
		t.Errorf("%d bytes are transient, want about %d", got, old)
	}
}

// Pebble's Open may spin forever after a write has failed, if its logger's Fatalf returns.
// It leaves goroutines behind, so the test runs in a process of its own.
func TestOpenReturnsOnAFullDisk(t *testing.T) {
	const apart = "MANYKV_TEST_APART"
	if os.Getenv(apart) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout="+testkit.Limit.String())
		cmd.Env = append(os.Environ(), apart+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	mem := vfs.NewCrashableMem()
	s := openOn(t, mem)
	mustApply(t, leading(t, s, 1), set(2, 1, "k", "kept"))
	closeStore(t, s)
	for allowed, opened := int64(0), false; !opened; allowed++ {
		var writes atomic.Int64
		disk := mem.CrashClone(vfs.CrashCloneCfg{})
		inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWrite && writes.Add(1) > allowed {
				return syscall.ENOSPC
			}
			return nil
		})
		s, err := Open(Config{Dir: testDir, FS: errorfs.Wrap(disk, inject), Fatal: func(error) {}})
		opened = err == nil
		if opened {
			_ = s.Close() // may fail, too
		} else if !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
			t.Errorf("after %d writes: %v, want the disk's error", allowed, err)
		}
	}
	if !t.Failed() {
		os.Exit(0) // before the check for leaks
	}
}

// countingFS counts the tables that are open for writing.
type countingFS struct {
	vfs.FS
	open *atomic.Int64
}

func (fs countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	fs.open.Add(1)
	return countedFile{f, fs.open}, nil
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}
