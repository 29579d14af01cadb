package route

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

var slowN2 = health.View{Version: 1}.With("n2", health.Node{Slow: health.Slowness{Cause: health.Disk}})

func TestAnExcludedNodeIsTheLastResortForReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(3, Config{Zone: "b"})
		r.UseHealth(slowN2)
		for range 3 {
			for _, scope := range []Scope{HealthyReplicas, AllReplicas} {
				if asked := nodesAsked(t, r, scope); slices.Contains(asked, "n2") {
					t.Errorf("scope %d: asked %v, want others than n2", scope, asked)
				}
			}
			time.Sleep(rotationPeriod)
		}
		for _, node := range []sharding.NodeID{"n1", "n3"} {
			newRanking(r, AllReplicas).Report(node, nil, transport.ErrNotSent, 0)
		}
		if got := newRanking(r, AllReplicas).Pick(1); got != "n2" {
			t.Errorf("without the others: asked %s, want n2", got)
		}
		r.UseHealth(health.View{Version: 2})
		if asked := nodesAsked(t, r, HealthyReplicas); !slices.Equal(asked, []sharding.NodeID{"n2"}) {
			t.Errorf("after its recovery: asked %v, want n2", asked)
		}
	})
}

func TestAnExcludedNodeIsPresumedToLeadOnlyIfOthersSaySo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(3, Config{})
		r.UseHealth(slowN2)
		table, err := r.Table(t.Context())
		testkit.Must(t, err)
		if asked := nodesAsked(t, r, LeaderOnly); slices.Contains(asked, "n2") {
			t.Errorf("asked %v, want others than n2", asked)
		}
		table.Redirect(1, table.Leader(1), "n2")
		table, err = r.Table(t.Context())
		testkit.Must(t, err)
		if got := table.Leader(1); got != "n2" {
			t.Errorf("after a redirect: %s leads, want n2", got)
		}
	})
}
