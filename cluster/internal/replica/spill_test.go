package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
)

func TestShortLivedClientsDoNotLockOutNewOnes(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		r := c.leader(parentShard)
		for first := uint64(1); first < 70_000; first += 2000 {
			future := r.Raft().Apply(replica.NewClients(first, 2000), 0)
			testkit.Must(t, future.Error())
			result := future.Response().(fsm.Result)
			testkit.Must(t, result.Err)
			for i, each := range result.Each {
				if each.Err != nil {
					t.Fatalf("client %d: %v", first+uint64(i), each.Err)
				}
			}
			time.Sleep(replica.SweepEvery)
		}
	})
}

func TestSessionsThatPreventASplitExpireInAnIdleShard(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		r := c.leader(parentShard)
		testkit.Must(t, r.Raft().Apply(replica.NewClients(1, 100), 0).Error())
		synctest.Wait()
		r.LimitSessions(r.Data().SessionBytes())
		if err := r.CheckSessions(); err != nil || !r.Status().ManySessions {
			t.Fatalf("at the limit, only a reserved split should go ahead: %v, %+v", err, r.Status())
		}
		r.SkipTime(24 * time.Hour)
		r.Sweep(t.Context())
		if r.Status().ManySessions {
			t.Errorf("sessions of %d bytes are left", r.Data().SessionBytes())
		}
	})
}
