package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
)

func TestOnlyEarlyCrashesInARowMakeACrashLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := datadir.Open(t.TempDir(), "n1")
		testkit.Must(t, err)
		defer func() { testkit.Must(t, dir.Close()) }()
		// live runs a process for each number of crashes that it should report at its end.
		live := func(uptime time.Duration, end error, want ...int) {
			t.Helper()
			for i := range want {
				n := &Node{dir: dir}
				n.ctx, n.stop = context.WithCancelCause(t.Context())
				n.recordStart()
				time.Sleep(uptime)
				if got, _ := n.lastStart.status(); got != want[i] {
					t.Errorf("process %d reports %d crashes, want %d", i, got, want[i])
				}
				n.stop(end)
				n.control.Wait()
			}
		}
		crash := errors.New("crash")
		live(time.Second, errClosed, 0, 0, 0, 0, 0)
		live(time.Second, crash, 0, 0, 0, 3, 4)
		live(time.Minute, crash, 0, 0, 7)
		live(time.Hour, crash, 0)
		live(time.Second, crash, 0, 0, 0, 3)
		live(time.Second, errClosed, 4, 0)
	})
}
