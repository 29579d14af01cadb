package permits

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPermitsFollowTheMachine(t *testing.T) {
	for _, c := range []struct {
		processors int
		gib, want  int64
	}{{2, 256, 64}, {32, 1, 64}, {32, 2, 64}, {32, 8, 256}, {32, 256, 512}, {192, 1024, 1024}} {
		if got := New(c.gib<<30, c.processors, 4<<10).total; got != c.want {
			t.Errorf("%d processors and %d GiB: got %d permits, want %d", c.processors, c.gib, got, c.want)
		}
	}
}

func TestALargeBlockIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(1<<30, 2, 4<<10)
		l.NoteBlock(8 << 20)
		if got := l.seekPermits(); got != Min/MinReaders {
			t.Errorf("a read takes %d permits after a large block, want %d", got, Min/MinReaders)
		}
		time.Sleep(largeBlockMemory)
		if got := l.seekPermits(); got != 1 {
			t.Errorf("a read takes %d permits a minute later, want 1", got)
		}
	})
}
