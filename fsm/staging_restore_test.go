package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestRestoreOnBrokenDisk: an error before the store is changed costs only the staging or this
// call; afterwards it is fatal, and Restore does not return nil.
func TestRestoreOnBrokenDisk(t *testing.T) {
	broken := errors.New("broken disk")
	want := newCrashStates(t, false)
	for _, c := range []struct {
		name   string
		ops    []errorfs.OpKind
		file   string
		staged bool // before it breaks
		fatal  bool
	}{
		{"making a table", []errorfs.OpKind{errorfs.OpCreate}, "stage/1/000001.sst", false, false},
		{"writing a table", []errorfs.OpKind{errorfs.OpFileWrite}, "stage/1/000002.sst", false, false},
		{"syncing a table", []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData}, "stage/1/000000.sst", false, false},
		{"linking and copying a table", []errorfs.OpKind{errorfs.OpLink, errorfs.OpCreate}, ".sst", true, false},
		{"syncing Pebble's manifest", []errorfs.OpKind{errorfs.OpFileSync}, "MANIFEST", true, true},
		{"writing Pebble's manifest", []errorfs.OpKind{errorfs.OpFileWrite}, "MANIFEST", true, true},
	} {
		for _, memtable := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, rows in memory %v", c.name, memtable), func(t *testing.T) {
				var failing atomic.Bool
				inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
					if failing.Load() && slices.Contains(c.ops, op.Kind) && strings.Contains(op.Path, c.file) {
						return broken
					}
					return nil
				})
				var fatals atomic.Int32
				mem := vfs.NewCrashableMem()
				s, err := Open(Config{Dir: testDir, FS: errorfs.Wrap(mem, inject), Fatal: func(error) { fatals.Add(1) }, tableBytes: crashTables})
				if err != nil {
					t.Fatal(err)
				}
				oldFlushed(t, s)
				beginNeighbour(t, s, false)
				if err := s.Flush(); err != nil {
					t.Fatal(err)
				}
				if memtable {
					oldApplied(t, dataOf(t, s, 1))
				}
				before := hashOf(t, dataOf(t, s, 1))
				failing.Store(!c.staged)
				if err := stage(t, s, 1, want.stream); (err == nil) != c.staged {
					t.Fatalf("staging: %v", err)
				}
				failing.Store(true)
				if err := s.Restore(1); err == nil {
					t.Error("Restore gave no error")
				}
				defer func() { // once the store is closed: callers are released first, since Fatal may not return
					if got := fatals.Load() > 0; got != c.fatal {
						t.Errorf("fatal: %v, want %v", got, c.fatal)
					}
				}()
				if !c.fatal {
					failing.Store(false)
					if got := hashOf(t, dataOf(t, s, 1)); got != before {
						t.Errorf("the shard is at %+v, want the old state, %+v", got, before)
					}
					install(t, s, 1, want.stream)
					closeStore(t, s)
					return
				}
				checkRestoreCrash(t, crashClone{"staged", "after a failure", mem.CrashClone(vfs.CrashCloneCfg{})}, want)
				if err := s.Close(); err == nil {
					t.Error("Close of a failed store gave no error")
				}
			})
		}
	}
}

// A bucket that a restore drops is never seen as one without keys, not even when its rows are
// already gone and the machine has not read the new ones.
func TestARestoreThatDropsABucket(t *testing.T) {
	from := openMem(t)
	source := leading(t, from, 1)
	mustApply(t, source, set(2, 7, "key", "value"), Entry{Index: 3, Term: 1, Command: codec.AppendDrop(nil, 7)})
	s := openMem(t)
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 7, "key", "value"))
	if err := stage(t, s, 1, streamed(t, source)); err != nil {
		t.Fatalf("stage: %v", err)
	}
	wantNone := func(when string) {
		t.Helper()
		err := d.Get(7, []string{"key"}, func(int, Pair) error { return nil })
		if !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("a read of the bucket %s: %v, want ErrNoSuchStore", when, err)
		}
	}
	if err := s.replace(1, s.staged(1).tables.Paths, shardSpan(1)); err != nil {
		t.Fatal(err)
	}
	wantNone("between the rows and the machine")
	if got := look(t, d, 8, "key"); got[0] != "-" {
		t.Errorf("a bucket that was not dropped has %s, want -", got[0])
	}
	if err := s.reload(1); err != nil {
		t.Fatal(err)
	}
	wantNone("after it")
	if d.replacing.Load() {
		t.Error("readers look for rows still")
	}
}

func TestShardsOfTheStore(t *testing.T) {
	s := openMem(t)
	want := func(shards ...sharding.Shard) {
		t.Helper()
		if got, err := s.Shards(); err != nil || !slices.Equal(got, shards) {
			t.Errorf("shards %v, %v, want %v", got, err, shards)
		}
	}
	want()
	mustApply(t, leading(t, s, 70000), set(2, 1, "a", "b", "c", "d"))
	leading(t, s, 3)
	want(3, 70000)
	if err := s.Drop(3); err != nil {
		t.Fatal(err)
	}
	want(70000)
}

// A compaction that a restore cancels is no disk failure.
func TestACancelledCompactionIsNotFatal(t *testing.T) {
	s := openMem(t)
	s.backgroundError(fmt.Errorf("wrapped: %w", pebble.ErrCancelledCompaction))
	if err := s.Flush(); err != nil {
		t.Errorf("after a cancelled compaction: %v", err)
	}
}
