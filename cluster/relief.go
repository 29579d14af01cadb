package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file decides when a replica that has no room to catch up starts over (docs/decisions/0042).

const (
	// reliefWait is how long replicas lack room before one starts over. Compactions often free enough by then.
	reliefWait = 20 * time.Second
	// reliefEvery is the pause between two checks after that. The space of a dropped replica is usually free by the next.
	reliefEvery = 10 * time.Second
)

// relieveDisk makes one replica start over that has no room to catch up, provided that the node will have room
// once all its replicas are as large as those of the other nodes. Otherwise an old copy is better than none.
func (n *Node) relieveDisk() error {
	stalled := slices.DeleteFunc(slices.Collect(maps.Values(n.replicas.All())), func(r *replica.Replica) bool { return !n.lacksRoom(r) })
	switch {
	case len(stalled) == 0:
		n.nextRelief = time.Time{}
		return nil
	case n.nextRelief.IsZero():
		n.nextRelief = time.Now().Add(reliefWait)
		return nil
	case time.Now().Before(n.nextRelief):
		return nil
	}
	defer func() { n.nextRelief = time.Now().Add(reliefEvery) }()
	for _, r := range n.replicas.All() {
		if r.Newcomer() && !n.lacksRoom(r) { // one at a time, because a newcomer does not vote
			return nil
		}
	}
	own, surplus, total := n.surplusBytes()
	if !n.disk.HasRoomWithout(total) {
		return nil
	}
	slices.SortFunc(stalled, func(a, b *replica.Replica) int { return cmp.Compare(surplus[b.Shard()], surplus[a.Shard()]) })
	for _, r := range stalled {
		if shard := r.Shard(); own[shard] == 0 || surplus[shard] <= 0 && !r.Cramped() {
			continue
		}
		done, err := n.replicas.StartOver(n.ctx, r.Shard())
		if done {
			n.cfg.Logger.Warn("a replica had no room to catch up, and starts over", "shard", r.Shard(), "bytes", own[r.Shard()])
		}
		if done || err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) lacksRoom(r *replica.Replica) bool { return r.Cramped() || n.excused(r.Shard()) != nil }

// surplusBytes returns the sizes of this node's data shards, and by how much they exceed those of the newest
// replicas on other nodes: for each shard, and in total.
func (n *Node) surplusBytes() (own, surplus map[sharding.Shard]int64, total int64) {
	m := n.peers.Map()
	var shards []sharding.Shard
	others := make(map[sharding.NodeID]bool)
	for i := range m.Groups {
		if g := &m.Groups[i]; n.replicas.Placed(m, g) {
			shards = append(shards, g.Shard)
			for _, id := range g.Replicas {
				others[id] = true
			}
		}
	}
	delete(others, n.self.Name)
	sizes, err := n.store.ShardSizes(shards)
	if err != nil {
		return nil, nil, 0
	}
	newest := n.newestReplicas(others)
	own, surplus = make(map[sharding.Shard]int64), make(map[sharding.Shard]int64)
	for i, shard := range shards {
		if other, known := newest[shard]; known {
			own[shard], surplus[shard] = int64(sizes[i]), int64(sizes[i])-int64(other.Bytes)
			total += surplus[shard]
		}
	}
	return own, surplus, total
}

// newestReplicas returns, for each shard of these nodes, the status of the replica that has applied the most.
func (n *Node) newestReplicas(nodes map[sharding.NodeID]bool) map[sharding.Shard]coordinator.ShardStatus {
	ctx, cancel := context.WithTimeout(n.ctx, peer.ElectionTimeout)
	defer cancel()
	var mu sync.Mutex
	newest := make(map[sharding.Shard]coordinator.ShardStatus)
	wait.Each(maps.All(nodes), func(id sharding.NodeID, _ bool) {
		status, err := peer.DecodeStatus(n.peers.Call(ctx, id, wire.MethodStatus, nil))
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, s := range status.Shards {
			if s.Applied > newest[s.Shard].Applied {
				newest[s.Shard] = s
			}
		}
	})
	return newest
}
