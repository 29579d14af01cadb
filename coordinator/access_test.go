package coordinator

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestRefused checks that callers learn why a node refuses them, and that nothing was done, for
// every kind of request.
func TestRefused(t *testing.T) {
	const why = `user "ann" lacks role admin`
	refuses := func(_ context.Context, method byte, request []byte) ([]byte, error) {
		if method == wire.MethodBuckets || method == wire.MethodForwardBuckets {
			return wire.BucketAnswer{ID: 1}.Append(nil), nil // a new client's ID
		}
		return wire.Refuse(method, request, kv.CodeAccessDenied.Err(why))
	}
	for _, call := range calls {
		within(t, func(t *testing.T, ctx context.Context) {
			f := newFake(clusterSize{nodes: 3, shards: 6, replicas: 3})
			cfg := f.config("")
			cfg.Call = func(ctx context.Context, _ sharding.NodeID, method byte, request []byte) ([]byte, error) {
				return refuses(ctx, method, request)
			}
			c, err := New(cfg)
			testkit.Must(t, err)
			through := f.coordinator(kv.Limits{}).Through(refuses)
			stale := func(time.Duration) {}
			for how, u := range map[string]user{
				"a client":                {c, c.NewSession()},
				"a client of stale reads": {c.Reading(kv.Stale, stale), c.NewSession()},
				"through":                 {through, through.NewSession()},
				"through, stale":          {through.Reading(kv.Stale, stale), through.NewSession()},
			} {
				err := call.do(ctx, u, someKeys(9))
				checkClass(t, how+": "+call.name, err, kv.ErrAccessDenied)
				if batch, ok := errors.AsType[*kv.BatchError](err); ok && !slices.Equal(batch.Outcomes, slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, 9)) {
					t.Errorf("%s: %s: the outcomes are %v", how, call.name, batch.Outcomes)
				}
				if err == nil || !strings.Contains(err.Error(), why) {
					t.Errorf("%s: %s: %v, want why", how, call.name, err)
				}
				_, _, err = u.List(ctx, testBucket, 0)
				checkClass(t, how+": a list", err, kv.ErrAccessDenied)
				_, err = u.ListFiltered(ctx, testBucket, 0, wire.Filter{Prefix: "a"})
				checkClass(t, how+": a list by prefix", err, kv.ErrAccessDenied)
			}
		})
	}
}
