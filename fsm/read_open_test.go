package fsm

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/openreads"
	"github.com/manykv/manykv/fsm/internal/permits"
	"github.com/manykv/manykv/internal/testkit"
)

func TestWritesWaitForReadsThatOutlastFlushes(t *testing.T) {
	for _, c := range []struct{ read, want time.Duration }{{time.Second, time.Second}, {time.Hour, openreads.MaxWait}} {
		synctest.Test(t, func(t *testing.T) {
			s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: 1, keyFilterBytes: 1})
			defer closeStore(t, s)
			d := leading(t, s, 1)
			index := uint64(1)
			write := func() time.Duration {
				began := time.Now()
				index++
				mustApply(t, d, set(index, 1, "key", "v"))
				if err := s.Flush(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				return time.Since(began)
			}
			write()
			go func() {
				if err := d.Get(1, []string{"missing"}, func(int, Pair) error { time.Sleep(c.read); return nil }); err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
			for i, want := range []time.Duration{0, 0, c.want, 0} {
				if got := write(); got != want {
					t.Errorf("beside a read of %v, write %d took %v, want %v", c.read, i, got, want)
				}
			}
			time.Sleep(c.read)
		})
	}
}

func TestLargeBlocksLimitReadsOfSmallRows(t *testing.T) {
	testkit.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		disk := new(slowTables)
		_, all, keys := coldShards(t, disk, 1, 1+4*permits.Min)
		readAll := func(keys []string) int64 {
			disk.peak.Store(0)
			done := make(chan error)
			for _, key := range keys {
				go func() { done <- all[0].Get(1, []string{key}, ignore) }()
			}
			for range keys {
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
			return disk.peak.Load()
		}
		mustApply(t, all[0], set(3, 2, "large", strings.Repeat("v", 8<<20)))
		if got := readAll(keys[:2*permits.Min]); got != permits.MinReaders {
			t.Errorf("%d reads at once after a large value, want %d", got, permits.MinReaders)
		}
	})
}
