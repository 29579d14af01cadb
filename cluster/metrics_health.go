package cluster

import (
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// healthMetrics are the facts behind the verdict of `manykv status`. No node knows the replicas of
// the others, so alerts add up the healthy voters themselves, without those that lag.
var healthMetrics = []metric{
	{family{"manykv_member_condition", "Always 1, for this node and each one that is slow, drained, down or lost.", []string{"member", "condition", "cause"}},
		gauge, memberConditions},
	{family{"manykv_health_version", "Version of the node's view of the members' conditions. The highest is current.", nil},
		gauge, one(func(g *metricsSnapshot) uint64 { return g.status.Health.Version })},
	{family{"manykv_map_nodes", "Nodes in the cluster.", nil},
		gauge, fromMap(func(_ *metricsSnapshot, m *sharding.Map) int { return len(m.Nodes) })},
	{family{"manykv_map_lost_replicas", "Replicas of lost nodes that have not been rebuilt yet.", nil},
		gauge, fromMap(lostReplicas)},
	{family{"manykv_buckets_over_quota", "Buckets that have reached their quotas.", nil},
		gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.OverQuota) })},

	{family{"manykv_shard_voters", "Voters of the shard.", []string{"shard"}},
		gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return uint64(len(s.Voters)) })},
	{family{"manykv_shard_healthy_voter", "1 if the replica votes, knows its leader and is not damaged, and its node is not in a crash loop.", []string{"shard"}},
		gauge, healthyVoters},
	{family{"manykv_shard_lagging_voter", "1 if the voter lags by more than about a second. Only the leader reports it.", []string{"shard", "member"}},
		gauge, laggingVoters},
	{family{"manykv_shard_rebuilding", "1 if a damaged replica is receiving the shard again.", []string{"shard"}},
		gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Damage != nil && s.Damage.Rebuilding) })},
	{family{"manykv_repairs_total", "Damaged replicas that this node has begun to rebuild.", nil},
		counter, one(func(g *metricsSnapshot) uint64 { return g.status.Repairs })},
	{family{"manykv_journal_damaged_records_total", "Damaged records found in the journal, even if unneeded.", nil},
		counter, one(func(g *metricsSnapshot) uint64 { return g.status.Check.DamagedRecords })},

	{family{"manykv_check_age_seconds", "Time since the node last completed a check of its data, or first scheduled one.", nil},
		gauge, one(func(g *metricsSnapshot) uint64 { return uint64(max(g.status.Check.Age, 0)) })},
	{family{"manykv_check_progress_ratio", "Progress of the running check; 0 if none runs.", nil},
		gauge, checkProgress},
	{family{"manykv_check_read_bytes_total", "Bytes that checks have read.", nil},
		counter, one(func(g *metricsSnapshot) uint64 { return g.status.Check.ReadBytes })},
}

// memberConditions omits healthy peers, because their series would grow with the square of the
// cluster's size.
func memberConditions(g *metricsSnapshot) []sample {
	condition := func(id sharding.NodeID) sample {
		n, cause := g.status.Health.Nodes[id], ""
		if n.Condition() == health.Slow {
			cause = string(n.Slow.Cause)
		}
		return sample{1, []string{string(id), string(n.Condition()), cause}}
	}
	all := []sample{condition(g.status.Node)}
	for id, n := range g.status.Health.Nodes {
		if id != g.status.Node && n.Condition() != health.Healthy {
			all = append(all, condition(id))
		}
	}
	return all
}

func healthyVoters(g *metricsSnapshot) []sample {
	return perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.HealthyVoter() && g.status.Crashes == 0) })(g)
}

func laggingVoters(g *metricsSnapshot) (all []sample) {
	for i := range g.status.Shards {
		s := &g.status.Shards[i]
		if s.Role != "leader" {
			continue
		}
		all = append(all, sample{0, []string{shardLabel(s.Shard), string(g.status.Node)}})
		for id, state := range s.Followers {
			all = append(all, sample{float64(flag(state != coordinator.FollowerCurrent)), []string{shardLabel(s.Shard), string(id)}})
		}
	}
	return all
}

func lostReplicas(g *metricsSnapshot, m *sharding.Map) (count int) {
	for s := range sharding.Shard(len(m.Groups) + 1) {
		for _, id := range m.Group(s).Replicas {
			count += int(flag(g.status.Health.Condition(id) == health.Lost))
		}
	}
	return count
}

func checkProgress(g *metricsSnapshot) []sample {
	c := g.status.Check.Running
	return []sample{{float64(min(c.Bytes, c.Total)) / float64(max(c.Total, 1)), nil}}
}
