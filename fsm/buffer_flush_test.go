package fsm

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/internal/testkit"
)

// failingTables returns a file system on which one kind of operation on tables gets ENOSPC while
// full is set.
func failingTables(fs vfs.FS, kind errorfs.OpKind, full *atomic.Bool) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == kind && strings.HasSuffix(op.Path, ".sst") {
			return syscall.ENOSPC
		}
		return nil
	}))
}

// startFlush starts a flush, and checks that it is still waiting a while later.
func startFlush(t *testing.T, s *Store) <-chan error {
	t.Helper()
	flushed := make(chan error, 1)
	go func() { flushed <- s.Flush() }()
	time.Sleep(2*hungDisk + diskroom.Poll/2) // ends between two attempts
	if len(flushed) > 0 {
		t.Error("a flush without room has returned")
	}
	return flushed
}

func TestAFlushSurvivesENOSPC(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileSyncData} {
		synctest.Test(t, func(t *testing.T) {
			var full atomic.Bool
			mem := vfs.NewCrashableMem()
			s := openOn(t, failingTables(mem, kind, &full))
			defer closeStore(t, s)
			w := &shardWriter{t: t, d: leading(t, s, 1)}
			w.fill(1, "before", 16, 32<<10, 0)
			full.Store(true)
			flushed := startFlush(t, s)
			w.fill(1, "meanwhile", 1, 10, 0)
			want := hashOf(t, w.d)
			full.Store(false)
			testkit.Must(t, errors.Join(<-flushed, s.Flush()))

			restarted := openOn(t, mem.CrashClone(vfs.CrashCloneCfg{}))
			defer closeStore(t, restarted)
			if got := hashOf(t, dataOf(t, restarted, 1)); got != want {
				t.Errorf("operation %v: after a crash the shard has %+v, want %+v", kind, got, want)
			}
		})
	}
}

func TestACompactionSurvivesENOSPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		s := openOn(t, failingTables(vfs.NewMem(), errorfs.OpFileWrite, &full))
		defer closeStore(t, s)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		for range 2 {
			w.fill(1, "k", 4, 1<<10, 0)
			testkit.Must(t, s.Flush())
		}
		full.Store(true)
		if err := s.CompactAll(t.Context()); !errors.Is(err, ErrNoRoom) {
			t.Errorf("got %v, want %v", err, ErrNoRoom)
		}
		full.Store(false)
		testkit.Must(t, s.CompactAll(t.Context()))
	})
}

func TestAWaitingFlushLeavesTheFreeSpaceToTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const free, unflushed = 1 << 20, 2 << 20
		disk := newSmallDisk(t)
		var retrying atomic.Bool
		s := disk.open(func(bytes int64) bool {
			if retrying.Load() && disk.free() < free {
				t.Errorf("a futile attempt has left %d of %d bytes free", disk.free(), free)
			}
			return disk.use(bytes) // fails the test if the disk overflows
		})
		defer closeStore(t, s)
		(&shardWriter{t: t, d: leading(t, s, 1)}).fill(1, "k", 64, unflushed/64, 0)
		disk.size.Store(disk.used() + free)
		flushed := startFlush(t, s)
		if use := s.DiskUse(); disk.free() != free || use.Unflushed < unflushed {
			t.Errorf("%d bytes are free and %d unflushed, want %d and %d", disk.free(), use.Unflushed, free, unflushed)
		}
		retrying.Store(true)
		time.Sleep(2 * diskroom.Wait)
		retrying.Store(false)
		disk.size.Add(unflushed)
		testkit.Must(t, <-flushed)
	})
}

func TestAFlushDoesNotWaitForever(t *testing.T) {
	for stops, limit := range map[bool]time.Duration{true: diskroom.Wait, false: flushTimeout} {
		synctest.Test(t, func(t *testing.T) {
			var full, stopping atomic.Bool
			fs := failingTables(vfs.NewMem(), errorfs.OpFileWrite, &full)
			s, err := Open(Config{Dir: testDir, FS: fs, Stopping: stopping.Load, Fatal: func(error) {}})
			testkit.Must(t, err)
			leading(t, s, 1)
			full.Store(true)
			flushed := startFlush(t, s)
			stopping.Store(stops)
			select {
			case err = <-flushed:
			case <-time.After(limit):
			}
			if !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("stopping %t: the flush has ended with %v, want ENOSPC", stops, err)
			}
			_ = s.Close() // returns the failure
		})
	}
}

func TestFlushShardLeavesOtherBuffersAlone(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	defer closeStore(t, s)
	flushed, other := leading(t, s, 1), leading(t, s, 2)
	mustApply(t, flushed, set(2, 1, "k", "v"))
	mustApply(t, other, set(2, 1, "k", "v"))
	testkit.Must(t, s.FlushShard(1))
	if other.memory.Size() == 0 {
		t.Error("the buffer of another shard has moved")
	}
	crashed := openOn(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	defer closeStore(t, crashed)
	if got := look(t, dataOf(t, crashed, 1), 1, "k"); got[0] != "v@2" {
		t.Errorf("after a crash, read %q, want v@2", got)
	}
}
