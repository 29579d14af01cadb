package replica

import (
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
		if took < peer.CallTimeout {
			return
		}
	}
	t.Errorf("it led after %v, want less than %v", took, peer.CallTimeout)
}
