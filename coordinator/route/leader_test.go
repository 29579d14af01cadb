package route

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestAnUnavailableNodeIsNotTakenForTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(3, Config{FetchMap: func(context.Context, uint64) (*sharding.Map, error) { return nil, kv.ErrUnavailable }})
		emptied := r.Current().Leader(1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testkit.Must(t, r.AskLeader(ctx, 1, func(_ context.Context, id sharding.NodeID) (wire.Status, sharding.NodeID, error) {
			if id == emptied {
				return wire.StatusRefused, "", kv.ErrUnavailable
			}
			return wire.StatusServed, "", nil
		}))
		time.Sleep(time.Minute) // until the map has been refreshed
	})
}

func TestANodeThatIsDownIsAskedFirstOnlyIfItIsKnownToLead(t *testing.T) {
	r := newRouter(3, Config{})
	down := r.Current().Leader(1)
	r.UseHealth(health.View{Version: 1}.With(down, health.Node{Down: health.Outage{Since: time.Now()}}))
	for _, known := range []sharding.NodeID{"", down} {
		testkit.Must(t, r.AskLeaderOnce(t.Context(), 1, known, func(_ context.Context, id sharding.NodeID) (wire.Status, sharding.NodeID, error) {
			if (id == down) != (known == down) {
				t.Errorf("asked %s, while %s is down and the known leader is %q", id, down, known)
			}
			return wire.StatusServed, "", nil
		}))
	}
}
