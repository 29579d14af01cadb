package cluster

import (
	"strconv"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

// shardMetrics describe the node, its map and its replicas.
var shardMetrics = []metric{
	{family{"manykv_node_info", "Always 1.", []string{"node", "cluster", "version"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{1, []string{string(g.status.Node), g.status.Cluster, g.status.Version}}}
	}},
	{family{"manykv_map_epoch", "Version of the node's cluster map.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.status.Epoch })},
	{family{"manykv_map_shards", "Shards in the cluster, without the meta group.", nil}, gauge, countShards(func(g *sharding.Group) bool { return g.Shard != sharding.Meta })},
	{family{"manykv_map_splitting_shards", "Shards that are splitting.", nil}, gauge, countShards(func(g *sharding.Group) bool { return g.Child != sharding.Meta })},
	{family{"manykv_map_moving_shards", "Shards that are gaining or losing a replica.", nil}, gauge, countShards((*sharding.Group).Moving)},

	{family{"manykv_shard_leader", "1 if this node leads the shard.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Role == "leader") })},
	{family{"manykv_shard_has_leader", "1 if the replica knows its leader.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Leader != "") })},
	{family{"manykv_shard_quarantined", "1 if the replica is damaged and does not serve.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Reason != "") })},
	{family{"manykv_shard_bytes", "Estimated size of the replica's data on disk.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return s.Bytes })},
	{family{"manykv_shard_term", "Raft term of the replica.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Term })},
	{family{"manykv_shard_commit_index", "Last log entry that the replica knows to be committed.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Commit })},
	{family{"manykv_shard_applied_index", "Last log entry that the replica has applied.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return s.Applied })},
	{family{"manykv_shard_last_index", "Last entry of the replica's log.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Last })},
	{family{"manykv_shard_lag_entries", "Committed entries that the replica has yet to apply.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Commit - min(s.Commit, s.Applied) })},
}

// fromMap reads a value from the node's map. Without a map there is no sample.
func fromMap(of func(*metricsSnapshot, *sharding.Map) int) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample {
		m := g.node.peers.Map()
		if m == nil {
			return nil
		}
		return []sample{{float64(of(g, m)), nil}}
	}
}

func countShards(which func(*sharding.Group) bool) func(*metricsSnapshot) []sample {
	return fromMap(func(_ *metricsSnapshot, m *sharding.Map) (count int) {
		for s := range sharding.Shard(len(m.Groups) + 1) {
			count += int(flag(which(m.Group(s))))
		}
		return count
	})
}

func perShard(of func(*coordinator.ShardStatus) uint64) func(*metricsSnapshot) []sample {
	return perReplica(of, func(*coordinator.ShardStatus) bool { return true })
}

// perRunning omits replicas that currently take no part in their group: their zeros would look like
// a drop.
func perRunning(of func(*coordinator.ShardStatus) uint64) func(*metricsSnapshot) []sample {
	return perReplica(of, func(s *coordinator.ShardStatus) bool { return s.Term > 0 })
}

func perReplica(of func(*coordinator.ShardStatus) uint64, shown func(*coordinator.ShardStatus) bool) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) (all []sample) {
		for i := range g.status.Shards {
			if s := &g.status.Shards[i]; shown(s) {
				all = append(all, sample{float64(of(s)), []string{shardLabel(s.Shard)}})
			}
		}
		return all
	}
}

func shardLabel(s sharding.Shard) string { return strconv.FormatUint(uint64(s), 10) }
