package cluster

import (
	"cmp"
	"slices"

	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/kv"
)

// trafficMetrics are the metrics by bucket and by user. Each has a bounded number of series, and always one for "other".
var trafficMetrics = []metric{
	{family{"manykv_bucket_traffic_keys_total", "Estimated keys that this node's clients have read and written, for the 50 busiest buckets.", []string{"bucket", "operation"}}, counter, func(g *metricsSnapshot) []sample {
		return keySamples(g.bucketTraffic)
	}},
	{family{"manykv_bucket_traffic_bytes_total", "Bytes that this node's clients have read and written.", []string{"bucket"}}, counter, func(g *metricsSnapshot) []sample {
		return byteSamples(g.bucketTraffic)
	}},
	{family{"manykv_user_traffic_keys_total", "Estimated keys that this node's clients have read and written, for the 50 busiest users.", []string{"user", "operation"}}, counter, func(g *metricsSnapshot) []sample {
		return keySamples(g.userTraffic)
	}},
	{family{"manykv_user_traffic_bytes_total", "Bytes that this node's clients have read and written.", []string{"user"}}, counter, func(g *metricsSnapshot) []sample {
		return byteSamples(g.userTraffic)
	}},
	{family{"manykv_bucket_cache_reads_total", "Keys read from the 50 busiest buckets.", []string{"bucket", "result"}}, counter, func(g *metricsSnapshot) (all []sample) {
		for label, c := range g.cacheReads {
			all = append(all, sample{c.Reads - c.Misses, []string{label, "hit"}}, sample{c.Misses, []string{label, "miss"}})
		}
		return all
	}},
	{family{"manykv_bucket_keys", "Keys in the buckets of manykv_bucket_bytes.", []string{"bucket"}}, gauge, perBucket(func(s kv.BucketSize) int64 { return s.Keys })},
	{family{"manykv_bucket_bytes", "Size of the 50 largest buckets and the 50 closest to their quota. Only the meta group's leader reports it.", []string{"bucket"}}, gauge, perBucket(func(s kv.BucketSize) int64 { return s.Bytes })},
	{family{"manykv_bucket_quota_bytes", "Quota of the buckets of manykv_bucket_bytes; 0 if there is none.", []string{"bucket"}}, gauge, perBucket(func(s kv.BucketSize) int64 { return s.Quota })},
}

func keySamples(totals map[string]traffic.Counts) (all []sample) {
	for label, c := range totals {
		all = append(all, sample{c.Reads, []string{label, "read"}}, sample{c.Writes, []string{label, "write"}})
	}
	return all
}

func byteSamples(totals map[string]traffic.Counts) (all []sample) {
	for label, c := range totals {
		all = append(all, sample{c.Bytes, []string{label}})
	}
	return all
}

func perBucket(of func(kv.BucketSize) int64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) (all []sample) {
		for _, s := range g.sizes {
			all = append(all, sample{float64(of(s)), []string{s.Name}})
		}
		return all
	}
}

// labelledSizes returns the largest buckets, those closest to their quota, and the sum of the rest, with labels as names.
func labelledSizes(all []kv.BucketSize) (shown []kv.BucketSize) {
	quotaUsed := func(s kv.BucketSize) float64 {
		if s.Quota == 0 {
			return -1
		}
		return float64(s.Bytes) / float64(s.Quota)
	}
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b kv.BucketSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	slices.SortStableFunc(all[min(len(all), traffic.MaxSeries):], func(a, b kv.BucketSize) int { return cmp.Compare(quotaUsed(b), quotaUsed(a)) })
	other := kv.BucketSize{Name: traffic.Other}
	for i, s := range all {
		if i < traffic.MaxSeries || i < 2*traffic.MaxSeries && s.Quota > 0 {
			s.Name = traffic.Label(s.Name)
			shown = append(shown, s)
		} else {
			other.Keys += s.Keys
			other.Bytes += s.Bytes
		}
	}
	return append(shown, other)
}
