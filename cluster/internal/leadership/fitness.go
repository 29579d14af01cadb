package leadership

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// fitness says how well a server is suited to lead. Lower is better.
type fitness uint8

const (
	fit       fitness = iota
	exhausted         // its disk is full: it keeps the shards that it has not paused, and gets no more
	excluded          // it is slow, drained or in a crash loop: it leads only what no fit server can
	paused            // it leaves the shard to any other voter; only known of this server
	absent            // its node is not alive, or has another data directory
)

// fitness is the question behind every choice of a leader. Whether a node is alive comes from
// gossip, because the health view cannot change while the meta group has no leader.
func (b *Balancer) fitness(m *sharding.Map, server raft.ServerID, s sharding.Shard) fitness {
	switch node := datadir.NodeOf(server); {
	case server == b.self() && b.cfg.Room.Paused(s) != nil:
		return paused
	case m != nil && !b.present(m, server):
		return absent
	case b.cfg.Peers.Health().Condition(node) != health.Healthy:
		return excluded
	case b.cfg.Disks.Exhausted(node):
		return exhausted
	}
	return fit
}

// present reports whether a server's node is alive, and the map has the same data directory for it.
func (b *Balancer) present(m *sharding.Map, server raft.ServerID) bool {
	node, ok := m.Node(datadir.NodeOf(server))
	return ok && datadir.ServerOf(node) == server && (server == b.self() || b.cfg.Members.Alive(node.ID))
}

func (b *Balancer) isExcluded(node sharding.NodeID) bool { return b.cfg.Peers.Health().Excluded(node) }

func (b *Balancer) isSlow(node sharding.NodeID) bool {
	return b.cfg.Peers.Health().Nodes[node].IsSlow()
}

// preferredLeaders returns the server that should lead each shard of a map: the first replica that
// is not being removed. If that one is excluded, it is the healthy replica with the fewest
// leaderships. The result depends on nothing local, so nodes don't pass a shard back and forth.
func preferredLeaders(m *sharding.Map, view health.View) map[sharding.Shard]raft.ServerID {
	leaders := make(map[sharding.Shard]raft.ServerID, len(m.Groups)+1)
	load := make(map[raft.ServerID]int)
	var displaced []sharding.Shard
	for i := range len(m.Groups) + 1 {
		s := sharding.Shard(len(m.Groups) - i) // the meta group is last, since it has little work
		staying := stayingServers(m, s)
		if len(staying) == 0 {
			continue
		}
		leaders[s] = staying[0]
		if view.Excluded(datadir.NodeOf(staying[0])) {
			displaced = append(displaced, s)
		} else if s != sharding.Meta {
			load[staying[0]]++
		}
	}
	for _, s := range displaced {
		healthy := slices.DeleteFunc(stayingServers(m, s), func(id raft.ServerID) bool {
			return view.Condition(datadir.NodeOf(id)) != health.Healthy
		})
		if len(healthy) > 0 {
			leaders[s] = slices.MinFunc(healthy, func(x, y raft.ServerID) int { return load[x] - load[y] })
			load[leaders[s]]++
		}
	}
	return leaders
}

// stayingServers returns the servers of a shard that neither join nor leave it, in the map's order.
func stayingServers(m *sharding.Map, s sharding.Shard) (servers []raft.ServerID) {
	g := m.Group(s)
	for _, id := range g.Replicas {
		if node, ok := m.Node(id); ok && id != g.Removing {
			servers = append(servers, datadir.ServerOf(node))
		}
	}
	return servers
}
