package compaction

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/testkit"
)

func TestCompactionsHurryWhenLayersPileUp(t *testing.T) {
	const layersL0, stopL0 = 6, 24
	for layers, want := range map[int]float64{0: 3, layersL0: 3, 3 * layersL0 / 2: 1.5, 2 * layersL0: 0, stopL0: 0} {
		if got := pauseAt(layers, layersL0); got != want {
			t.Errorf("with %d layers, a compaction pauses %v times as long as it works, want %v", layers, got, want)
		}
	}
}

func TestFreeingGarbagePausesUnlessItIsUrgent(t *testing.T) {
	for _, c := range []struct {
		goal            Goal
		diskLow, pauses bool
	}{{FreeGarbage, false, true}, {FreeGarbage, true, false}, {FreeAll, false, false}} {
		synctest.Test(t, func(t *testing.T) {
			var s testStore
			var paused atomic.Int64
			s = open(t, pebblefs.Chunked(vfs.NewMem(), func(_ int, forFlush bool) error {
				if began := time.Now(); !forFlush {
					s.Pace()
					paused.Add(int64(time.Since(began)))
				}
				return nil
			}))
			s.cfg.DiskLow = func() bool { return c.diskLow }
			s.addLayers(t, 1, 2)
			testkit.Must(t, s.execute(t.Context(), c.goal, withCuts, keyspaceRows(1)))
			if got := paused.Load() > 0; got != c.pauses {
				t.Errorf("%+v: the compaction paused for %v", c, time.Duration(paused.Load()))
			}
		})
	}
}
