package requests

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestStaleListWhileAFollowerLags: the map has the child of a split, but a follower of the parent has not applied the split
// yet. It must not list the child's keys. n1 lags; n2 has the split.
func TestStaleListWhileAFollowerLags(t *testing.T) {
	for _, keys := range []int{200, 3000} {
		t.Run(fmt.Sprint(keys), func(t *testing.T) {
			const half = sharding.Slots / 2
			down := func(byte) ([]byte, error) { return nil, fmt.Errorf("down") }
			s, lagging := serving(t, down)
			s2, parent := serving(t, down)
			var pairs []kv.Pair
			for i := range keys {
				pairs = append(pairs, kv.Pair{Key: fmt.Sprint("key ", i), Value: []byte("1")})
			}
			for _, r := range []*fakeReplica{lagging, parent} {
				_, err := r.Propose(t.Context(), [][]byte{codec.AppendSet(nil, codec.Origin{}, 1, pairs)})
				testkit.Must(t, err)
			}
			_, err := parent.Propose(t.Context(), [][]byte{codec.AppendSplit(nil, 2, half, nil)})
			testkit.Must(t, err)
			data, err := parent.store.Data(2)
			testkit.Must(t, err)
			child := &fakeReplica{data: data, leader: "n1", index: parent.index}
			lagging.leader = "n2"

			m, err := s.cfg.Peers.Map().WithReserved(1, half)
			testkit.Must(t, err)
			m, err = m.WithPublished(1, parent.index)
			testkit.Must(t, err)
			s.cfg.Peers.UseMap(m)
			s2.cfg.Peers.UseMap(m)
			s2.cfg.Replicas = fakeReplicas{1: parent, 2: child}
			c, err := coordinator.New(coordinator.Config{
				Call: func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
					if node == "n2" {
						return s2.Serve(ctx, method, request)
					}
					return s.Serve(ctx, method, request)
				},
				FetchMap: func(context.Context, uint64) (*sharding.Map, error) { return m, nil },
			})
			testkit.Must(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			seen := make(map[string]int)
			twice := 0
			for cursor := uint64(0); ; {
				page, next, err := c.Reading(kv.Stale, nil).List(ctx, 1, cursor)
				if err != nil {
					t.Fatalf("after %d keys: %v", len(seen), err)
				}
				for _, key := range page {
					seen[key]++
					if seen[key] == 2 {
						twice++
					}
				}
				cursor = next
				if next == 0 {
					break
				}
			}
			if twice > 0 || len(seen) != keys {
				t.Errorf("%d of %d keys are listed, %d of them twice", len(seen), keys, twice)
			}
		})
	}
}
