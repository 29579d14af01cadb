package cluster

import (
	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

// pacingMetrics describe the budget for background work, and the buckets whose writes are held back.
var pacingMetrics = []metric{
	{family{"manykv_background_limiting", "1 while background tasks yield to clients, which is normal during bulk work.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return flag(g.status.Background.Limiting) })},
	{family{"manykv_background_limit_ratio", "Share of the time that background tasks may work together; 0 if there is no limit.", nil}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{g.status.Background.Limit, nil}}
	}},
	{family{"manykv_background_working_seconds_total", "Time that a background task has worked.", []string{"task"}}, counter, perTask(func(t coordinator.TaskStatus) float64 { return t.Working })},
	{family{"manykv_background_waiting_seconds_total", "Time that a background task has waited for the budget.", []string{"task"}}, counter, perTask(func(t coordinator.TaskStatus) float64 { return t.Waiting })},
	{family{"manykv_background_share_ratio", "Recent share of the time in which a task worked; above 1 if in parallel.", []string{"task"}}, gauge, perTask(func(t coordinator.TaskStatus) float64 { return t.Share })},
	{family{"manykv_background_backlog_bytes", "Estimated remaining work of a background task.", []string{"task"}}, gauge, perTask(func(t coordinator.TaskStatus) float64 { return float64(t.Backlog) })},
	{family{"manykv_expiry_backlog_age_seconds", "How long the oldest expired key has awaited removal, in the shards that this node leads.", nil}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{g.store.ExpiryAge.Seconds(), nil}}
	}},
	{family{"manykv_expired_keys_total", "Expired keys that this node's replicas have removed.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.ExpiredPairs })},

	{family{"manykv_bucket_held_back_ratio", "Recent share of the time in which this leader held a bucket's writes back. \"other\" is the highest beyond the top 50.", []string{"bucket"}}, gauge, perHeldBucket(func(h kv.HeldBack) float64 { return h.Waiting })},
	{family{"manykv_bucket_admitted_bytes_per_second", "Rate of writes that this leader admits for a bucket that it holds back.", []string{"bucket"}}, gauge, perHeldBucket(func(h kv.HeldBack) float64 { return h.Bytes })},
}

func perTask(of func(coordinator.TaskStatus) float64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) (all []sample) {
		for _, task := range g.status.Background.Tasks {
			all = append(all, sample{of(task), []string{task.Name}})
		}
		return all
	}
}

func perHeldBucket(of func(kv.HeldBack) float64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) (all []sample) {
		var other kv.HeldBack
		for i, held := range g.heldBack {
			if i < traffic.MaxSeries {
				all = append(all, sample{of(held), []string{traffic.Label(held.Bucket)}})
			} else {
				other.Bytes += held.Bytes
				other.Waiting = max(other.Waiting, held.Waiting)
			}
		}
		return append(all, sample{of(other), []string{traffic.Other}})
	}
}
