package replica

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// reportingPeers are other nodes whose replicas all report the same status.
type reportingPeers struct {
	*fakePeers
	status atomic.Pointer[coordinator.ShardStatus]
}

func (p *reportingPeers) ReplicaStatus(context.Context, sharding.NodeID, sharding.Shard) (coordinator.ShardStatus, error) {
	return *p.status.Load(), nil
}

func TestASurplusVoterStaysUntilALeaderHasRemovedIt(t *testing.T) {
	t.Parallel()
	set := newSet(t)
	peers := &reportingPeers{fakePeers: set.cfg.Peers.(*fakePeers)}
	set.cfg.Peers = peers
	m, err := sharding.Found(1, []sharding.Node{{ID: "n2", Storage: 2}}, 1, 1)
	testkit.Must(t, err)
	peers.m.Store(m)
	data, err := set.cfg.Store.Data(1)
	testkit.Must(t, err)
	r := set.lone(m.Group(1), data)
	r.servers.Servers = append(r.servers.Servers, raft.Server{ID: "n2@0000000000000002", Address: "n2@0000000000000002"})
	testkit.Must(t, set.add(r))
	for _, c := range []struct {
		n2               coordinator.ShardStatus
		restart, dropped bool
	}{
		{coordinator.ShardStatus{Role: "candidate", Term: 2}, false, false},
		{coordinator.ShardStatus{Role: "candidate", Term: 2}, true, false},
		{coordinator.ShardStatus{Role: "leader", Leader: "n2", Term: 2, Voters: []sharding.NodeID{"n1", "n2"}}, false, false},
		{coordinator.ShardStatus{Role: "leader", Leader: "n2", Term: 2, Voters: []sharding.NodeID{"n2"}}, false, true},
	} {
		if c.restart {
			testkit.Must(t, set.remove(1))
		}
		peers.status.Store(&c.n2)
		if done, err := set.DropSurplus(t.Context(), m); err != nil || done != c.dropped || (set.Get(1) == nil) != c.dropped {
			t.Fatalf("%+v: got %v, %v and %d replicas", c, done, err, len(set.All()))
		}
	}
}
