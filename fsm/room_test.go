package fsm

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/testkit"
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
		testkit.Must(t, errors.Join(err, s.compact(t.Context(), spaceRows(1))))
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
