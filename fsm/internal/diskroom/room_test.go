package diskroom

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/diskspace"
)

func TestTablesLeaveClaimedSpaceToTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for claimed, want := range map[int64]error{0: nil, 800 << 10: pebblefs.ErrNoRoom} {
			room := New(Config{
				Measure: func() (diskspace.Usage, error) { return diskspace.Usage{Size: 1 << 30, Free: 1 << 20}, nil },
				UseDisk: func(int64) bool { return false }, Claimed: func() int64 { return claimed }, Done: t.Context(),
			})
			if step, flush := room.AdmitStep(256<<10, false), room.admitFlush(256<<10); !errors.Is(step, want) || !errors.Is(flush, want) {
				t.Errorf("with %d bytes claimed, a step got %v and a flush %v, want %v", claimed, step, flush, want)
			}
		}
	})
}
