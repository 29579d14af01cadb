package coordinator

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// staleReader returns a reader whose requests fail with the error of fault, if there is one.
func (f *fakeCluster) staleReader(t *testing.T, self sharding.NodeID, fault func(sharding.NodeID) error) *Reader {
	t.Helper()
	cfg := f.config(self)
	call := f.withoutNode(t, "").cfg.Call
	cfg.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
		if err := fault(node); err != nil {
			return nil, err
		}
		return call(ctx, node, method, request)
	}
	cfg.Read = readVia(func(ctx context.Context, method byte, request []byte) ([]byte, error) {
		return cfg.Call(ctx, self, method, request)
	})
	c, err := New(cfg)
	testkit.Must(t, err)
	c.UseMap(f.m)
	return c.Reading(kv.Stale, nil)
}

// The first node stays busy, the second stays down, and the third is back when it is asked again.
func TestStaleRetriesReachEveryReplica(t *testing.T) {
	for _, self := range []sharding.NodeID{"", "n1"} {
		within(t, func(t *testing.T, ctx context.Context) {
			f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
			var asked []sharding.NodeID
			r := f.staleReader(t, self, func(node sharding.NodeID) error {
				asked = append(asked, node)
				switch {
				case node == asked[0]:
					return &transport.RemoteError{Code: transport.CodeRefused}
				case node == asked[1], len(asked) == 3:
					return notSentErr(node, errNetwork)
				}
				f.leads = slices.Index(f.m.Groups[0].Replicas, node) // the fake's followers decline stale reads
				return nil
			})
			_, err := r.GetMany(ctx, testBucket, []string{"a"})
			testkit.Must(t, err)
			want := self
			if self == "" {
				want = asked[2]
			}
			ranking := r.c.router.Rank(r.c.router.Current(), route.AllReplicas, route.Tries{})
			if next := ranking.Pick(1); next != want {
				t.Errorf("after %v, the next read goes to %s, want %s", asked, next, want)
			}
		})
	}
}

func TestANodeIsDemotedWhileAnotherHangs(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 6, shards: 6, replicas: 3})
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var down sharding.NodeID
		r := f.staleReader(t, "", func(node sharding.NodeID) error {
			if node != down {
				<-ctx.Done()
			}
			return notSentErr(node, errNetwork)
		})
		keys := someKeys(100)
		pick := func() sharding.NodeID {
			ranking := r.c.router.Rank(r.c.router.Current(), route.AllReplicas, route.Tries{})
			return ranking.Pick(f.m.ShardOfKey(testBucket, keys[0]))
		}
		down = pick()
		go func() {
			synctest.Wait()
			if pick() == down {
				t.Errorf("%s is still preferred after it failed", down)
			}
			cancel()
		}()
		_, err := r.GetMany(ctx, testBucket, keys)
		checkClass(t, "the cancelled read", err, kv.ErrUnavailable)
	})
}
