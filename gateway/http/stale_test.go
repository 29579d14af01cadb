package httpapi_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// failingCatalogue has no quorum while lost is set. The shards keep theirs.
type failingCatalogue struct {
	*coordinator.Coordinator
	lost atomic.Bool
}

func (c *failingCatalogue) OpenBucket(ctx context.Context, name string) (uint64, error) {
	if c.lost.Load() {
		return 0, kv.ErrUnavailable
	}
	return c.Coordinator.OpenBucket(ctx, name)
}

func TestStaleReadsLookNamesUpWithoutAQuorum(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, b := withContents(t)
		catalogue, cfg := &failingCatalogue{Coordinator: node.Coordinator()}, apiOf(t)
		cfg.Store.Buckets = catalogue
		idle := serve(t, cfg)
		idle.expect("GET", b+"/keys/a", "", 200, "old")
		swap(t)
		catalogue.lost.Store(true)
		sites := []*site{idle, serve(t, cfg)}
		for _, s := range sites {
			s.expect("GET", b+"/keys/a?read=stale", "", 200, "new")
			s.expect("GET", b+":count?read=stale", "", 200, `{"count":6}…`)
			s.expect("GET", b+"/keys/a", "", 503, "unavailable")
			s.expect("GET", b+":count", "", 503, "unavailable")
			s.expect("PUT", b+"/keys/a", "late", 503, "unavailable")
		}
		catalogue.lost.Store(false)
		for _, s := range sites {
			s.expect("GET", b+"/keys/a", "", 200, "new")
		}
	})
}
