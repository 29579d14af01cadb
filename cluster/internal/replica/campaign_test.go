package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/testkit"
)

// A replica that did not campaign by itself would not lead before an election time-out has passed.
func TestAReplicaAloneLeadsAtOnce(t *testing.T) {
	t.Parallel()
	_, r := alone(t)
	var took time.Duration
	for range 50 { // a busy machine may be late
		began := time.Now()
		testkit.Must(t, r.Open())
		awaitLeads(t, r)
		took = time.Since(began)
		testkit.Must(t, r.Close())
		if took < peer.ElectionTimeout {
			return
		}
	}
	t.Errorf("it led after %v, want less than %v", took, peer.ElectionTimeout)
}

// One of two voters is no majority: it would lose the election, and wait longer for the next one.
func TestAReplicaStandsWhenAMajorityRuns(t *testing.T) {
	t.Parallel()
	l := underLeader(t)
	for _, missing := range []error{errors.New("it does not run"), nil} {
		r := &Replica{cfg: &Config{Peers: &fakePeers{running: missing}}, shard: l.r.shard, self: l.r.self}
		r.raft.Store(l.r.raft.Load())
		if got := r.majorityRuns(t.Context()); got != (missing == nil) {
			t.Errorf("the other one: %v; a majority runs: %v, want %v", missing, got, missing == nil)
		}
	}
}
