package replica

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/raftnet"
)

// A single voter waits neither for another leader, nor for the end of a promise.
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
		if took < raftnet.PromiseTime {
			return
		}
	}
	t.Errorf("it led after %v, want less than %v", took, raftnet.PromiseTime)
}
