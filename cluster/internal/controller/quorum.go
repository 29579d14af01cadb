package controller

import (
	"context"
	"fmt"
	"slices"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The meta group can decide while data shards have no quorum. No decision helps such a shard, and some would give up
// the copies that it needs, or that the working shards need. These decisions first ask the nodes, because the view of
// their health and the placer notice an outage only after many seconds.

// checkQuorums returns an error if one of the groups has no quorum, or would have none without a node, which may be "".
// The error is kv.ErrInvalid if the missing nodes count as down. Otherwise it is kv.ErrBusy, so that clients ask again
// and an election does not fail their call.
func (c *Controller) checkQuorums(ctx context.Context, groups []sharding.Group, without sharding.NodeID) error {
	var ids []sharding.NodeID
	for _, g := range groups {
		ids = append(ids, g.Nodes()...)
	}
	slices.Sort(ids)
	holders := make(map[sharding.Shard][]sharding.NodeID)
	leaders := make(map[sharding.Shard]*coordinator.ShardStatus)
	for _, node := range c.statuses(ctx, slices.Compact(ids)) {
		for i := range node.Shards {
			r := &node.Shards[i]
			if node.Node != without {
				holders[r.Shard] = append(holders[r.Shard], node.Node)
			}
			if known := leaders[r.Shard]; r.Role == "leader" && (known == nil || r.Term > known.Term) {
				leaders[r.Shard] = r
			}
		}
	}
	for _, g := range groups {
		if hasQuorum(leaders[g.Shard], holders[g.Shard]) {
			continue
		}
		class := kv.ErrBusy
		up := slices.DeleteFunc(slices.Clone(g.Replicas), func(id sharding.NodeID) bool { return id == without || c.countsAsDown(id) })
		if 2*len(up) <= len(g.Replicas) {
			class = kv.ErrInvalid
		}
		return fmt.Errorf("%w: shard %d has no quorum", class, g.Shard)
	}
	return nil
}

// hasQuorum reports whether a shard has a leader, and most of its voters are among the nodes.
func hasQuorum(leader *coordinator.ShardStatus, nodes []sharding.NodeID) bool {
	if leader == nil {
		return false
	}
	absent := slices.DeleteFunc(slices.Clone(leader.Voters), func(id sharding.NodeID) bool { return slices.Contains(nodes, id) })
	return len(absent) <= (len(leader.Voters)-1)/2
}

// checkDispensable returns an error if a shard can regain its quorum only with a node's data directory. Removing or
// replacing that node cannot be undone, and the shard could not carry it out.
func (c *Controller) checkDispensable(ctx context.Context, m *sharding.Map, id sharding.NodeID) error {
	held := slices.DeleteFunc(slices.Clone(m.Groups), func(g sharding.Group) bool { return !slices.Contains(g.Nodes(), id) })
	if err := c.checkQuorums(ctx, held, id); err != nil {
		return fmt.Errorf("%w without node %s; start the missing nodes with their data directories, "+
			"or use `manykv recover` if these are lost", err, id)
	}
	return nil
}

// checkRemoval is checkDispensable for a node that is to leave. One that still runs hands its replicas over itself.
func (c *Controller) checkRemoval(ctx context.Context, m *sharding.Map, id sharding.NodeID) error {
	node, member := m.Node(id)
	if !member || node.Leaving {
		return nil // the catalogue answers
	}
	for _, s := range c.statuses(ctx, []sharding.NodeID{id}) {
		if s.Storage == datadir.FormatID(node.Storage) {
			return nil
		}
	}
	return c.checkDispensable(ctx, m, id)
}
