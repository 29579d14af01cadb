package fsm

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/fsm/internal/layout"
)

// TestDiskErrorIsFatal breaks the disk during a flush: the store reports it once, refuses all work,
// never hangs, and loses nothing that was flushed before.
func TestDiskErrorIsFatal(t *testing.T) {
	broken := errors.New("broken disk")
	for _, c := range []struct {
		name string
		op   errorfs.OpKind
		file string
	}{
		{"making a table", errorfs.OpCreate, ".sst"},
		{"writing a table", errorfs.OpFileWrite, ".sst"},
		{"syncing a table", errorfs.OpFileSyncData, ".sst"},
		{"writing the manifest", errorfs.OpFileWrite, "MANIFEST"},
		{"syncing the manifest", errorfs.OpFileSync, "MANIFEST"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			var failing atomic.Bool
			inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
				if failing.Load() && op.Kind == c.op && strings.Contains(op.Path, c.file) {
					return broken
				}
				return nil
			})
			var fatals atomic.Int32
			var reported atomic.Value
			s, err := Open(Config{Dir: testDir, FS: errorfs.Wrap(mem, inject), Fatal: func(err error) {
				fatals.Add(1)
				reported.Store(err)
			}})
			if err != nil {
				t.Fatal(err)
			}
			d := leading(t, s, 1)
			mustApply(t, d, set(2, 1, "k", "kept"))
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			mustApply(t, d, set(3, 1, "k", "lost"))
			failing.Store(true)
			checkFailed(t, s, d)
			if err := s.Close(); err == nil {
				t.Error("Close gave no error, though it could not flush")
			}
			if err, _ := reported.Load().(error); fatals.Load() != 1 || err == nil || !strings.Contains(err.Error(), broken.Error()) {
				t.Errorf("Fatal was called %d times, with %v, want once with %v", fatals.Load(), err, broken)
			}
			s = openOn(t, mem.CrashClone(vfs.CrashCloneCfg{}))
			defer closeStore(t, s)
			if got := look(t, dataOf(t, s, 1), 1, "k"); got[0] != "kept@2" {
				t.Errorf("after a restart %q, want kept@2", got)
			}
		})
	}
}

// checkFailed flushes a store whose disk is broken and tries the rest.
func checkFailed(t *testing.T, s *Store, d *Data) {
	t.Helper()
	flushErr := s.Flush()
	if flushErr == nil {
		t.Fatal("Flush gave no error")
	}
	for call, err := range map[string]error{
		"Flush": s.Flush(),
		"Apply": d.Apply([]Entry{set(4, 1, "k", "more")})[0].Err,
		"Wait":  d.Wait(context.Background(), 4),
		"Get":   d.Get(1, []string{"k"}, func(int, Pair) error { return nil }),
	} {
		if !errors.Is(err, flushErr) {
			t.Errorf("%s: %v, want the first error, %v", call, err, flushErr)
		}
	}
	if got := d.Position().Index; got != 3 {
		t.Errorf("position %d, want 3", got)
	}
}

func TestAPausedProcessHasNoHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{})
		defer closeStore(t, s)
		for range 2 {
			time.Sleep(2 * time.Minute)
			for _, table := range []string{"1.sst", "2.sst"} { // both writes end just after these reports
				s.slow(vfs.DiskSlowInfo{Path: table, Duration: time.Minute})
			}
		}
		if err := s.Flush(); err != nil {
			t.Errorf("after two pauses: %v", err)
		}
	})
}

// TestHungDiskIsFatal blocks a sync for longer than is allowed.
func TestHungDiskIsFatal(t *testing.T) {
	t.Parallel()
	blocked, release := make(chan struct{}, 1), make(chan struct{})
	inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".sst") {
			blocked <- struct{}{}
			<-release
		}
		return nil
	})
	fatals := make(chan error, 1)
	s, err := Open(Config{
		Dir: testDir, FS: errorfs.Wrap(vfs.NewMem(), inject), Fatal: func(err error) { fatals <- err },
		slowDisk: time.Second, hungDisk: time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	s.slow(vfs.DiskSlowInfo{Duration: time.Second}) // slow, but not hung
	d := leading(t, s, 1)
	flushed := make(chan error, 1)
	go func() { flushed <- s.Flush() }()
	<-blocked
	fatal := <-fatals // Pebble looks every 2 s
	if !strings.Contains(fatal.Error(), "the disk hangs: sync") || !strings.Contains(fatal.Error(), ".sst") {
		t.Errorf("fatal: %v", fatal)
	}
	if err := <-flushed; !errors.Is(err, fatal) {
		t.Errorf("the flush that hangs: %v, want %v", err, fatal)
	}
	if err := d.Apply([]Entry{set(2, 1, "k", "v")})[0].Err; !errors.Is(err, fatal) {
		t.Errorf("applying: %v, want %v", err, fatal)
	}
	close(release)
	if err := s.Close(); !errors.Is(err, fatal) {
		t.Errorf("close: %v, want %v", err, fatal)
	}
}

// failingState is a machine's differing part in which something fails.
type failingState struct {
	*Data
	fail func() error
}

func (f failingState) command(*rowBatch, *Entry) (Result, error) { return Result{}, f.fail() }

// TestApplyErrorIsFatal: a machine that could not apply an entry stops, even if Pebble reports a
// failed commit only to its log.
func TestApplyErrorIsFatal(t *testing.T) {
	broken := errors.New("broken")
	for name, fail := range map[string]func(*Store) error{
		"reading": func(*Store) error { return broken },
		"committing": func(s *Store) error {
			pebbleLog{slog.New(slog.DiscardHandler), s.fatal}.Fatalf("commit: %w", broken)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			fatals := 0
			s, err := Open(Config{Dir: testDir, FS: vfs.NewMem(), Fatal: func(error) { fatals++ }})
			if err != nil {
				t.Fatal(err)
			}
			d := leading(t, s, 1)
			results := d.apply(failingState{d, func() error { return fail(s) }}, []Entry{set(2, 1, "a", "1"), set(3, 1, "a", "2")})
			for i, r := range results {
				if !errors.Is(r.Err, broken) {
					t.Errorf("entry %d: %v, want %v", i, r.Err, broken)
				}
			}
			if got := d.Position().Index; got != 1 || fatals != 1 {
				t.Errorf("position %d after %d fatal errors, want 1 and 1", got, fatals)
			}
			if err := s.Close(); !errors.Is(err, broken) {
				t.Errorf("close: %v, want %v", err, broken)
			}
		})
	}
}

// If a shard's keyspace is unknown after a restore, readers must fail, and not report its pairs as missing.
func TestUnreadableKeyspaceIsFatal(t *testing.T) {
	s, err := Open(Config{Dir: testDir, FS: vfs.NewMem(), Fatal: func(error) {}})
	if err != nil {
		t.Fatal(err)
	}
	d := leading(t, s, 1)
	if err := errors.Join(d.Drain(), s.db.Set(layout.LocalKey(1, layout.LocalKeyspace), []byte("?"), pebble.NoSync)); err != nil {
		t.Fatal(err)
	}
	broken := d.locate()
	if _, _, err := d.iterate(nil); broken == nil || !errors.Is(err, broken) || d.state.Area() == nil {
		t.Fatalf("got %v with the area %v, want the error of locate (%v) and the old area", err, d.state.Area(), broken)
	}
	if err := s.Close(); !errors.Is(err, broken) {
		t.Errorf("close: %v, want %v", err, broken)
	}
}
