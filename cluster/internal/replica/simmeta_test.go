package replica_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/leadership"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// newestMap returns the newest map that any node has had.
func (c *probedCluster) newestMap() *sharding.Map {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if m := n.peers.Map(); m != nil && (c.newest == nil || m.Epoch > c.newest.Epoch) {
			c.newest = m
		}
	}
	return c.newest
}

// spreadMap gives all nodes the newest map, even disconnected ones, and lets them act on it.
func (c *probedCluster) spreadMap() {
	m := c.newestMap()
	for _, n := range c.all() {
		n.peers.UseMap(m)
	}
	time.Sleep(simMoment)
}

// decide proposes a command to the meta group, and reports whether it is known to be applied. Unlike
// an operator, a script may begin any move or split, even while nodes are away.
func (c *probedCluster) decide(command []byte) bool {
	return c.propose(sharding.Meta, command).Outcome == kv.OutcomeApplied
}

// reserve begins to split a shard in halves.
func (c *probedCluster) reserve(s sharding.Shard) {
	c.t.Helper()
	c.eventually(func() string {
		m := c.newestMap()
		if m.Splitting() == m.Group(s) || c.decide(catalogue.AppendReserve(nil, m.Epoch, s, m.Group(s).Range.Middle())) {
			return ""
		}
		return "the split is not reserved"
	})
}

// move begins to move a shard from a node to the spare one.
func (c *probedCluster) move(s sharding.Shard, from *probedNode) {
	c.t.Helper()
	mv := sharding.Move{Shard: s, Adding: c.spare(s).id, Removing: from.id}
	c.eventually(func() string {
		if m := c.newestMap(); m.Group(s).Moving() || c.decide(catalogue.AppendMove(nil, m.Epoch, mv)) {
			return ""
		}
		return "the move has not begun"
	})
}

// spare returns a node that does not have a shard.
func (c *probedCluster) spare(s sharding.Shard) *probedNode {
	m := c.newestMap()
	return c.node(m.Nodes[slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return !m.Group(s).Holds(n.ID) })].ID)
}

// todo describes an unfinished split, move, replacement or deletion of a bucket, or returns "".
func (c *probedCluster) todo() string {
	m := c.newestMap()
	for _, n := range c.all() {
		if why := n.peers.Self().WhyExcluded(m); why != "" {
			return why
		}
	}
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g, leader := m.Group(s), c.leaderNow(s)
		want := slices.Sorted(slices.Values(leadership.WantedServers(m, g)))
		switch {
		case leader == nil:
			return fmt.Sprintf("shard %d has no leader", s)
		case g.Moving() || m.Splitting() == g:
			return fmt.Sprintf("shard %d moves or splits: %+v", s, *g)
		case !slices.Equal(leader.Voters(), want):
			return fmt.Sprintf("shard %d has the voters %s, want %s", s, leader.Voters(), want)
		case s == sharding.Meta:
			if dropping, err := leader.Machine().(*fsm.Catalogue).Dropping(); err != nil || len(dropping) > 0 {
				return fmt.Sprintf("buckets are being dropped: %v, %v", dropping, err)
			}
		}
	}
	return ""
}

// without keeps all nodes running, except one if lost is not nil, until missing returns "".
func (c *probedCluster) without(lost *probedNode, missing func() string) {
	c.t.Helper()
	c.eventually(func() string {
		for _, n := range c.all() {
			if n != lost {
				c.revive(n)
			}
		}
		return missing()
	})
}

// finishMoves lets the controller finish its work, without one node if lost is not nil.
func (c *probedCluster) finishMoves(lost *probedNode) {
	c.t.Helper()
	c.stepsHeld.Store(false)
	c.without(lost, c.todo)
}

// commit makes a configuration change on the leader.
func (c *probedCluster) commit(op raft.ConfigurationChangeCommand, n *probedNode) {
	c.t.Helper()
	leader := c.leader(parentShard)
	testkit.Must(c.t, leader.Change(c.t.Context(), replica.Change{Op: op, Server: n.server()}))
	if op == raft.AddNonvoter {
		c.caughtUp(n.set, parentShard)
	}
}
