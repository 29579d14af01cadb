//go:build linux

package nemesis

import (
	"fmt"
	"slices"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

// clusterState is what a cluster reports about itself. Its checks never pass for lack of an answer.
type clusterState struct {
	layout *sharding.Map
	nodes  []client.Status
}

func (s clusterState) groups() []sharding.Group {
	return append([]sharding.Group{s.layout.Meta}, s.layout.Groups...)
}

func (s clusterState) node(id sharding.NodeID) (*coordinator.NodeStatus, error) {
	at := slices.IndexFunc(s.nodes, func(n client.Status) bool { return n.Node == id })
	if at < 0 {
		return nil, fmt.Errorf("node %s is not a member", id)
	}
	if err := s.nodes[at].Err; err != nil {
		return nil, fmt.Errorf("node %s: %w", id, err)
	}
	return s.nodes[at].Status, nil
}

func (s clusterState) replica(id sharding.NodeID, shard sharding.Shard) (*coordinator.ShardStatus, error) {
	n, err := s.node(id)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(n.Shards, func(r coordinator.ShardStatus) bool { return r.Shard == shard })
	if at < 0 {
		return nil, fmt.Errorf("node %s has no replica of shard %d", id, shard)
	}
	return &n.Shards[at], nil
}

func (s clusterState) leader(shard sharding.Shard) (*coordinator.ShardStatus, error) {
	name, ok := testbed.Leaders(s.nodes)[uint32(shard)]
	if !ok {
		return nil, fmt.Errorf("shard %d has no leader", shard)
	}
	return s.replica(sharding.NodeID(name), shard)
}

// drained checks that a node is drained, and that other nodes lead all shards.
func (s clusterState) drained(id sharding.NodeID) error {
	if !testbed.Health(s.nodes).Nodes[id].IsDrained() {
		return fmt.Errorf("node %s is not drained", id)
	}
	leaders := testbed.Leaders(s.nodes)
	for _, g := range s.groups() {
		if name := leaders[uint32(g.Shard)]; name == "" || name == string(id) {
			return fmt.Errorf("shard %d has the leader %q", g.Shard, name)
		}
	}
	return nil
}

// rebuiltWithout checks that a node is still a member, but that all shards are intact without it.
// It may stay in the meta group only if every other node is in that group too.
func (s clusterState) rebuiltWithout(id sharding.NodeID) error {
	if _, member := s.layout.Node(id); !member {
		return fmt.Errorf("node %s is no longer a member", id)
	}
	metaCanMove := slices.ContainsFunc(s.layout.Nodes, func(n sharding.Node) bool {
		return !n.Leaving && !slices.Contains(s.layout.Meta.Replicas, n.ID)
	})
	for _, g := range s.groups() {
		var absent sharding.NodeID
		if g.Shard == sharding.Meta && !metaCanMove {
			absent = id
		} else if g.Holds(id) {
			return fmt.Errorf("shard %d is still on node %s; moves: %v", g.Shard, id, s.layout.Moves())
		}
		if err := s.shardIntact(g.Shard, absent); err != nil {
			return err
		}
	}
	return nil
}

// intact checks that all shards are intact.
func (s clusterState) intact() error {
	for _, g := range s.groups() {
		if err := s.shardIntact(g.Shard, ""); err != nil {
			return err
		}
	}
	return nil
}

// shardIntact checks that a shard has enough voters besides an absent one, and that all of them run
// with undamaged data.
func (s clusterState) shardIntact(shard sharding.Shard, absent sharding.NodeID) error {
	leader, err := s.leader(shard)
	if err != nil {
		return err
	}
	voters := slices.DeleteFunc(slices.Clone(leader.Voters), func(id sharding.NodeID) bool { return id == absent })
	if len(voters) < copies {
		return fmt.Errorf("shard %d has the voters %v, want %d", shard, voters, copies)
	}
	for _, id := range voters {
		r, err := s.replica(id, shard)
		switch {
		case err != nil:
			return err
		case r.Damage != nil:
			return fmt.Errorf("shard %d is damaged on node %s: %+v", shard, id, *r.Damage)
		case r.Applied == 0 || r.Voteless:
			return fmt.Errorf("shard %d has not caught up on node %s", shard, id)
		}
	}
	return nil
}
