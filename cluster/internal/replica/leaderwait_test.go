package replica

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// A leader that transfers its leadership accepts no requests, but a shard that stays without a
// leader does not delay requests for long.
func TestRequestsWaitForALeaderThatHandsOver(t *testing.T) {
	t.Parallel()
	_, r := alone(t)
	testkit.Must(t, r.Open())
	defer func() { testkit.Must(t, r.Close()) }()
	awaitLeads(t, r)
	r.handovers.Add(1)
	if r.leaderKnown() {
		t.Error("a leader that hands over accepts requests")
	}
	if leader := r.AwaitLeader(t.Context()); leader != self.ID || r.leaderless.Load() == 0 {
		t.Errorf("%q leads, want %s, which still hands over", leader, self.ID)
	}
	r.handovers.Add(-1)
	if leader := r.AwaitLeader(t.Context()); leader != self.ID || r.leaderless.Load() != 0 {
		t.Errorf("%q leads, want %s, for which nobody waits", leader, self.ID)
	}
}
