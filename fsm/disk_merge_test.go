package fsm

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAStoreMergesItsLevelsWhenWritesEnd(t *testing.T) {
	testkit.SkipIfShort(t)
	const quietSeconds = 3
	synctest.Test(t, func(t *testing.T) {
		var low atomic.Bool
		s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: 1 << 20, DiskLow: low.Load})
		defer closeStore(t, s)
		go s.FollowLoad(t.Context())
		want := func(when string, merged bool) {
			t.Helper()
			levels := s.db.Metrics().Levels
			last := levels[len(levels)-1].TablesSize
			upper := tableBytesOf(s) - last
			if upper+last < memTableBytes || (upper < 1<<20) != merged {
				t.Fatalf("%s: %d bytes are in the last level and %d above it", when, last, upper)
			}
		}
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		for layer := range 2 {
			w.fill(1, fmt.Sprint("layer", layer, "/"), 600, 32<<10, 0)
			testkit.Must(t, s.Flush())
		}
		for range 3 * quietSeconds {
			w.fill(1, "more", 16, 32<<10, 0)
			time.Sleep(time.Second)
		}
		want("during writes", false)
		low.Store(true)
		time.Sleep(3 * quietSeconds * time.Second)
		want("on a low disk", false)
		low.Store(false)
		time.Sleep(2 * time.Second)
		want("after the writes", true)
	})
}

func TestCompactionsGrowWithTheMachine(t *testing.T) {
	for _, c := range []struct {
		cores         int
		buffers, disk int64
		want          int
	}{{2, 1 << 30, 0, 2}, {8, 1 << 30, 4 << 30, 4}, {64, 1 << 30, 0, 12}, {64, 64 << 20, 0, 2}, {64, 1 << 30, 256 << 20, 2}} {
		if got := (Config{WriteBufferBytes: c.buffers, WorkBytes: c.disk}).withDefaults().maxCompactions(c.cores); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
