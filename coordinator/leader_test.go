package coordinator

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestAskLeaderOnceAsksEachNodeOnce(t *testing.T) {
	const n1, n2, n3 = sharding.NodeID("n1"), sharding.NodeID("n2"), sharding.NodeID("n3")
	silent := errors.New("silent")
	for _, c := range []struct {
		name  string
		first sharding.NodeID
		hints map[sharding.NodeID]sharding.NodeID // the leader that each node names; the one that names itself leads
		asked []sharding.NodeID
		want  error
	}{
		{"the first one leads", n2, map[sharding.NodeID]sharding.NodeID{n2: n2}, []sharding.NodeID{n2}, nil},
		{"a hint is followed", n1, map[sharding.NodeID]sharding.NodeID{n1: n3, n3: n3}, []sharding.NodeID{n1, n3}, nil},
		{"silent nodes are passed over", n1, map[sharding.NodeID]sharding.NodeID{n3: n3}, []sharding.NodeID{n1, n2, n3}, nil},
		{"hints go in circles", n1, map[sharding.NodeID]sharding.NodeID{n1: n2, n2: n1, n3: ""}, []sharding.NodeID{n1, n2, n3}, kv.ErrUnavailable},
		{"all are silent", n3, nil, []sharding.NodeID{n3, n1, n2}, silent},
		{"a stranger is not asked", "n9", map[sharding.NodeID]sharding.NodeID{n1: n1}, []sharding.NodeID{n1}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			coord := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3}).coordinator(kv.Limits{})
			coord.UseMap(foundMap(1, clusterSize{nodes: 3, shards: 1, replicas: 3}))
			coord.router.Current().SetLeader(1, n1)
			var asked []sharding.NodeID
			err := coord.AskLeaderOnce(t.Context(), 1, c.first, func(_ context.Context, node sharding.NodeID) (wire.Status, sharding.NodeID, error) {
				asked = append(asked, node)
				switch hint, answers := c.hints[node]; {
				case !answers:
					return wire.StatusServed, "", silent
				case hint != node:
					return wire.StatusNotLeader, hint, nil
				}
				return wire.StatusServed, node, nil
			})
			if !errors.Is(err, c.want) || !slices.Equal(asked, c.asked) {
				t.Errorf("asked %q, %v, want %q, %v", asked, err, c.asked, c.want)
			}
		})
	}
	coord := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3}).coordinator(kv.Limits{})
	if err := coord.AskLeaderOnce(t.Context(), 2, "", nil); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("of a shard that does not exist: got %v, want %v", err, kv.ErrInvalid)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	err := coord.AskLeaderOnce(ended, 1, "", func(ctx context.Context, _ sharding.NodeID) (wire.Status, sharding.NodeID, error) {
		return wire.StatusServed, "", ctx.Err()
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("after the context has ended: got %v, want %v", err, context.Canceled)
	}
}

func TestALeaderOutsideTheMapBringsANewerOne(t *testing.T) {
	f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
	fetched := make(chan struct{}, 1)
	f.fetchMap = func(context.Context, uint64) (*sharding.Map, error) {
		fetched <- struct{}{}
		return nil, nil
	}
	coord := f.coordinator(kv.Limits{})
	coord.UseMap(foundMap(1, clusterSize{nodes: 3, shards: 1, replicas: 3}))
	err := coord.AskLeaderOnce(t.Context(), 1, "", func(context.Context, sharding.NodeID) (wire.Status, sharding.NodeID, error) {
		return wire.StatusNotLeader, "n9", nil
	})
	if !errors.Is(err, kv.ErrUnavailable) {
		t.Errorf("got %v, want %v", err, kv.ErrUnavailable)
	}
	<-fetched
}
