package fsm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

func TestReplacedTablesCountOnlyWhileAScanKeepsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 256 << 10
		s := openMem(t)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		for range 2 {
			w.fill(1, "k", 8, size/8, 0)
			testkit.Must(t, s.Flush())
		}
		reader, err := s.db.NewIter(nil) // keeps the tables, as a concurrent compaction does
		testkit.Must(t, err)
		defer reader.Close()
		scan, err := w.d.Scan()
		testkit.Must(t, errors.Join(err, s.compactions.Compact(t.Context(), keyspaceRows(1))))
		copies := func() int64 {
			synctest.Wait()
			use := s.DiskUse()
			return (use.Files - use.Transient) / size
		}
		if got := copies(); got != 3 {
			t.Errorf("during the scan, %d copies of the data count, want 3", got)
		}
		testkit.Must(t, scan.Close())
		if got := copies(); got != 1 {
			t.Errorf("after the scan, %d copies of the data count, want 1", got)
		}
	})
}

func withFree(bytes int64) func(string) (diskspace.Usage, error) {
	return func(string) (diskspace.Usage, error) { return diskspace.Usage{Size: 1 << 30, Free: bytes}, nil }
}

// Each write of a flush waits for compactions that keep starting and failing. Writes then wait for that flush.
func TestOnlyAStallWithoutAFlushIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var flushed atomic.Bool
		s, err := Open(Config{
			Dir: "store", FS: vfs.NewMem(), WorkBytes: 16 << 20, measure: withFree(1 << 20),
			UseDisk: func(int64) bool { return false }, Fatal: func(error) {},
		})
		testkit.Must(t, err)
		defer s.Close()
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		w.fill(1, "k", 32, 64<<10, 0)
		failStep := func() {
			testkit.Must(t, s.room.AdmitStep(1, false))
			time.Sleep(time.Second)
			s.backgroundError(ErrNoRoom)
		}
		failStep()
		s.stalled.Set()
		go func() { flushed.Store(s.Flush() == nil) }()
		began := time.Now()
		for !flushed.Load() && s.failed.Err() == nil {
			failStep()
			if s.waitsForCompaction(time.Millisecond) && !flushed.Load() {
				t.Fatal("the stall is blamed on a compaction while the flush waits for room")
			}
		}
		if took := time.Since(began); s.failed.Err() != nil || took <= hungDisk {
			t.Fatalf("after %v: got %v, want a slow flush that succeeds", took, context.Cause(s.failed))
		}
		wait.For(s.failed, hungDisk) // Pebble spins once the store has failed, which stops virtual time
		s.backgroundError(ErrNoRoom)
		if s.failed.Err() == nil {
			t.Error("writes still wait for a compaction without room, and the store has not failed")
		}
	})
}
