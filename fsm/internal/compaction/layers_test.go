package compaction

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/testkit"
)

func TestCompactionsHurryWhenLayersPileUp(t *testing.T) {
	s := open(t, vfs.NewMem())
	for layers, want := range map[int]float64{0: 0, 6: 0, 9: 0.5, 12: 1, 24: 1} {
		s.NoteLayers(layers)
		if got := s.Urgency(); got != want {
			t.Errorf("with %d layers, the urgency is %v, want %v", layers, got, want)
		}
	}
}

func TestBulkWritesStopBeforePebbleBlocksAllWrites(t *testing.T) {
	s := open(t, vfs.NewMem())
	for layers, want := range map[int]float64{15: 0, 16: 6 << 20, 21: 1 << 20, 22: 0, 30: 0} {
		s.NoteLayers(layers)
		if got, limited := s.BulkRate(); got != want || limited != (layers > 15) {
			t.Errorf("with %d layers, the rate is %v (limited: %v), want %v", layers, got, limited, want)
		}
	}
}

func TestLayersFollowTheFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, vfs.NewMem())
		s.addLayers(t, 1, 3)
		synctest.Wait()
		if got := s.db.Metrics().Compact.Count; got != 0 {
			t.Errorf("3 of 6 layers caused %d compactions", got)
		}
		s.cfg.Shape = func() Shape { return Shape{Layers: 2, LayerBytes: 1 << 20} }
		s.addLayers(t, 1, 2)
		synctest.Wait()
		if got := s.db.Metrics().Levels[0].Sublevels; got >= 2 {
			t.Errorf("%d layers are left on a disk that has room for fewer than 2", got)
		}
	})
}

func TestFreeingGarbagePausesUnlessItIsUrgent(t *testing.T) {
	for _, c := range []struct {
		goal            Goal
		diskLow, pauses bool
	}{{FreeGarbage, false, true}, {FreeGarbage, true, false}, {MergeLevels, false, true}, {FreeAll, false, false}} {
		synctest.Test(t, func(t *testing.T) {
			var s testStore
			var paused atomic.Bool
			s = open(t, pebblefs.Chunked(vfs.NewMem(), func(_ int, forFlush bool) error {
				if !forFlush && s.Urgency() < 1 {
					paused.Store(true)
				}
				return nil
			}))
			s.cfg.DiskLow = func() bool { return c.diskLow }
			s.addLayers(t, 1, 2)
			testkit.Must(t, s.execute(t.Context(), c.goal, withCuts, keyspaceRows(1)))
			if got := paused.Load(); got != c.pauses {
				t.Errorf("%+v: the compaction may pause: %v", c, got)
			}
		})
	}
}
