package fsm

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

func TestApplyingLeavesOutCallsThatWriteToPebble(t *testing.T) {
	d, index := leading(t, openMem(t), 1), uint64(1)
	counts := func(e Entry) bool {
		index++
		e.Index = index
		before := d.Applying()
		mustApply(t, d, e)
		return d.Applying() > before
	}
	for name, stalls := range map[string]Entry{
		"a large value": set(0, 1, "large", strings.Repeat("v", rowtable.MaxRowBytes)),
		"a drop":        {Term: 1, Command: codec.AppendDrop(nil, 2)},
	} {
		if counts(stalls) {
			t.Errorf("%s was counted", name)
		}
		testkit.Await(t, "a small write counts", func() bool { return counts(set(0, 1, "k", "v")) }) // a clock may be coarse
	}
}

func TestApplyingLeavesOutCallsThatReadTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all, keys := coldShards(t, new(slowTables), 1, 20)
		began := time.Now()
		run1(t, all[0], codec.AppendIncrement(nil, by(1, 1, 0), 1, keys[10], 1)) // it reads the value, which is no number
		if took, counted := time.Since(began), all[0].Applying(); took == 0 || counted != 0 {
			t.Errorf("a call of %v counts with %v, want a wait for the disk that does not count", took, counted)
		}
	})
}
