package coordinator

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Without a map no node can be asked. The first map that arrives is used.
func TestTheFirstMap(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 6, replicas: 3})
		var all atomic.Int32 // calls and refreshes in the background
		f.fetchMap = func(context.Context, uint64) (*sharding.Map, error) {
			switch asked := all.Add(1); {
			case asked < 3:
				return nil, errNetwork
			case asked < 6:
				return nil, nil
			default:
				return f.m, nil
			}
		}
		c := f.coordinator(kv.Limits{})
		session := c.NewSession()
		if c.Map() != nil || c.Leader(1) != "" {
			t.Fatalf("map %v and leader %q before anything was asked", c.Map(), c.Leader(1))
		}
		testkit.Must(t, session.SetMany(ctx, testBucket, pairsOf(someKeys(10), "1")))
		if c.Map() != f.m || c.Leader(1) != f.leader(1) {
			t.Errorf("map %v, leader %q", c.Map(), c.Leader(1))
		}

		unreachable := newFake(clusterSize{nodes: 3, shards: 6, replicas: 3})
		unreachable.fetchMap = func(context.Context, uint64) (*sharding.Map, error) { return nil, errNetwork }
		err := unreachable.client(kv.Limits{}).SetMany(ctx, testBucket, pairsOf(someKeys(10), "1"))
		checkClass(t, "write", err, kv.ErrUnavailable)
		if !errors.Is(err, errNetwork) || len(unreachable.seenBy("")) > 6 {
			t.Errorf("%v, after %d requests", err, len(unreachable.seenBy("")))
		}
	})
}

// A map that arrived with an answer is used at once, without another request.
func TestAMapThatCameIsUsed(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 6, replicas: 2})
		c := f.coordinator(kv.Limits{})
		session := c.NewSession()
		c.UseMap(f.m)
		f.m = foundMap(2, clusterSize{nodes: 3, shards: 4, replicas: 2})
		f.fetchMap = func(context.Context, uint64) (*sharding.Map, error) {
			t.Error("somebody was asked for a map")
			return nil, errNetwork
		}
		began := time.Now()
		testkit.Must(t, session.SetMany(ctx, testBucket, pairsOf(someKeys(60), "1")))
		if n := len(f.seenBy("")); n != 6 || c.Map() == nil || c.Map().Epoch != 2 || time.Since(began) != 0 {
			t.Errorf("%d requests in %v, the map is of epoch %d; want 6 in no time, 2", n, time.Since(began), c.Map().Epoch)
		}
		c.UseMap(foundMap(1, clusterSize{nodes: 1, shards: 1, replicas: 1}))
		if c.Map().Epoch != 2 {
			t.Errorf("an older map replaced it")
		}
	})
}

// If items do not match the keys, the answer is invalid: it returns neither values of other keys
// nor missing ones.
func TestItemsMustMatchTheKeys(t *testing.T) {
	for _, items := range []int{0, 3} {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		cfg := f.config("")
		cfg.Call = func(context.Context, sharding.NodeID, byte, []byte) ([]byte, error) {
			w := wire.NewAnswer(nil, nil, 1)
			w.OpenPart(&wire.PartAnswer{Shard: 1})
			for range items {
				w.Missing()
			}
			w.ClosePart()
			return w.Bytes(), nil
		}
		c, err := New(cfg)
		testkit.Must(t, err)
		pairs, err := c.GetMany(t.Context(), testBucket, []string{"a", "b"})
		if !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("%d items for 2 keys: %v, %v", items, pairs, err)
		}
	}
}

// If all nodes in the map are gone, another node may have a newer map.
func TestAMapIsLookedForWhenNobodyAnswers(t *testing.T) {
	lost := []fate{notSent, notSent, notSent}
	for name, call := range map[string]func(ctx context.Context, f *fakeCluster, c *Coordinator) (rounds int, err error){
		"a batch": func(ctx context.Context, f *fakeCluster, c *Coordinator) (int, error) {
			f.will("n1", lost...)
			err := c.NewSession().SetMany(ctx, testBucket, pairsOf(someKeys(60), "1"))
			return len(f.seenBy("n1")), err
		},
		"a bucket": func(ctx context.Context, f *fakeCluster, c *Coordinator) (int, error) {
			f.will("n1", lost...)
			err := c.CreateBucket(ctx, "one")
			return len(f.seenBy("n1")), err
		},
		"a batch through a node": func(ctx context.Context, f *fakeCluster, c *Coordinator) (int, error) {
			node := between{f: f, nodes: []*Coordinator{f.node("n1", kv.Limits{})}, fates: append([]fate{served}, lost...)}
			err := c.Through(node.call).NewSession().SetMany(ctx, testBucket, pairsOf(someKeys(60), "1"))
			return node.calls - 1, err // the first call was for the session
		},
	} {
		t.Run(name, func(t *testing.T) {
			within(t, func(t *testing.T, ctx context.Context) {
				f := newFake(clusterSize{nodes: 3, shards: 6, replicas: 3})
				c := f.coordinator(kv.Limits{})
				c.UseMap(foundMap(1, clusterSize{nodes: 1, shards: 1, replicas: 1}))
				f.m = foundMap(2, clusterSize{nodes: 3, shards: 6, replicas: 3})
				rounds, err := call(ctx, f, c)
				testkit.Must(t, err)
				if rounds != 4 || c.Map().Epoch != 2 {
					t.Errorf("%d rounds, the map is of epoch %d; want 4 and 2", rounds, c.Map().Epoch)
				}
			})
		})
	}
}
