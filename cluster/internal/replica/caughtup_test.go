package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/transport/raftnet"
)

func TestEntriesCountOnlyWhileTheLagIsUnknown(t *testing.T) {
	const last = 5000
	for _, c := range []struct {
		lag    raftnet.Lag
		report peer.Progress
		want   bool
	}{
		{raftnet.KeepsUp, peer.Progress{Commit: 1}, true},
		{raftnet.KeepsUp, peer.Progress{Commit: last, Joining: true}, false},
		{raftnet.Lags, peer.Progress{Commit: last - 1}, false},
		{raftnet.NeedsSnapshot, peer.Progress{Commit: last - 1}, false},
		{raftnet.LagUnknown, peer.Progress{Commit: last - maxUnmeasuredLag}, true},
		{raftnet.LagUnknown, peer.Progress{Commit: last - maxUnmeasuredLag - 1}, false},
	} {
		if err := caughtUp(c.lag, c.report, last); (err == nil) != c.want {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestEachMoveWaitsForALagAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w lagWait
		for range 2 {
			began := time.Now()
			for w.extend() {
				time.Sleep(time.Second)
			}
			if took := time.Since(began); took != maxLagWait {
				t.Errorf("the wait took %v, want %v", took, maxLagWait)
			}
			time.Sleep(2 * lagWaitGap)
		}
	})
}
