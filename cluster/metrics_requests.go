package cluster

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/cluster/internal/requests"
	"github.com/manykv/manykv/coordinator/wire"
)

// eventMetrics holds the metrics that are recorded as events happen. Each request is counted once, by
// its worst outcome.
var eventMetrics = struct {
	parts, batches, keys, bytes, slow, commitBytes, commitSeconds, refusedTransactions family
}{
	parts: family{"manykv_request_duration_seconds", "Duration of requests that this node served. A batch may send several.",
		[]string{"operation", "outcome"}},
	batches: family{"manykv_batch_duration_seconds", "Duration of whole batches from clients with --through.",
		[]string{"operation", "outcome"}},
	keys: family{"manykv_request_keys_total", "Keys in requests that this node served, without redirected ones.", []string{"operation"}},
	bytes: family{"manykv_request_bytes_total", "Bytes of requests and of their responses.",
		[]string{"operation", "direction"}},
	slow:          family{"manykv_slow_requests_total", "Requests that took slow_call or longer.", nil},
	commitBytes:   family{"manykv_log_commit_bytes", "Size of records in the log. Entries that share a sync form one record.", nil},
	commitSeconds: family{"manykv_log_commit_seconds", "Time to write and sync a log record. Every write waits for it.", nil},

	// `manykv server` replaces these collectors with those of its Redis gateway.
	refusedTransactions: family{"manykv_redis_refused_transactions_total", "Redis commands and transactions refused because their keys are in several slots.", nil},
	// Only `manykv server` counts these, in the same way.
}

// Buckets range from a read from memory to longer than an election and the retries after it.
var (
	secondsBuckets = prometheus.ExponentialBuckets(100e-6, 2, history.DurationBuckets) // 0.1 ms to 13 s
	bytesBuckets   = prometheus.ExponentialBuckets(256, 4, 9)                          // 256 B to 16 MiB
)

func (f family) histogram(buckets []float64) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: f.name, Help: f.help, Buckets: buckets}, f.labels)
}

func (f family) counter() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: f.name, Help: f.help}, f.labels)
}

// newMeter creates the observed metrics and looks up their children once, so that serving requests
// needs no lookups.
func newMeter() (*meter, []prometheus.Collector) {
	parts := eventMetrics.parts.histogram(secondsBuckets)
	batches := eventMetrics.batches.histogram(secondsBuckets)
	keys := eventMetrics.keys.counter()
	bytes := eventMetrics.bytes.counter()
	slow := eventMetrics.slow.counter()
	commitBytes := eventMetrics.commitBytes.histogram(bytesBuckets)
	commitSeconds := eventMetrics.commitSeconds.histogram(secondsBuckets)
	refusedTransactions := eventMetrics.refusedTransactions.counter()
	refusedTransactions.WithLabelValues() // shows it as 0
	m := &meter{
		slow: slow.WithLabelValues(), commitBytes: commitBytes.WithLabelValues(), commitSeconds: commitSeconds.WithLabelValues(),
	}
	for op := wire.OpGet; op < wire.OpCount; op++ {
		for o := range requests.OutcomeCount {
			if o == requests.OutcomeUnknown && op.Reads() {
				m.parts[op][o], m.batches[op][o] = m.parts[op][requests.OutcomeUnavailable], m.batches[op][requests.OutcomeUnavailable]
				continue
			}
			m.parts[op][o] = parts.WithLabelValues(op.String(), o.String())
			if o != requests.OutcomeRedirected {
				m.batches[op][o] = batches.WithLabelValues(op.String(), o.String())
			}
		}
		m.keys[op] = keys.WithLabelValues(op.String())
		m.bytesIn[op] = bytes.WithLabelValues(op.String(), "in")
		m.bytesOut[op] = bytes.WithLabelValues(op.String(), "out")
	}
	return m, []prometheus.Collector{parts, batches, keys, bytes, slow, commitBytes, commitSeconds, refusedTransactions}
}

// requestMetrics cover the steps before a request is served: access control, admission, and the
// confirmation of leaders.
var requestMetrics = []metric{
	{family{"manykv_users", "Number of users. With 0, every client with a certificate of the cluster has full access.", nil}, gauge, func(g *metricsSnapshot) []sample {
		if u := g.node.access.Users(); u != nil {
			return []sample{{float64(u.Len()), nil}}
		}
		return nil
	}},
	{family{"manykv_access_denied_total", "Calls refused because the user does not exist or lacks a role.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.node.access.Denied() })},
	{family{"manykv_authentication_failures_total", "Logins with an unknown user or a wrong secret.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.node.access.WrongSecrets() })},

	{family{"manykv_memory_limit_bytes", "Memory that the node may use; 0 if unlimited.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.Memory) })},
	{family{"manykv_admission_bytes", "Memory that counts against request_bytes.", []string{"what"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{
			{float64(g.transport.InflightBytes), []string{"requests"}},
			{float64(g.node.writes.Used()), []string{"writes"}},
			{float64(g.node.answers.Used() + g.node.collected.Used()), []string{"answers"}},
		}
	}},
	{family{"manykv_admission_limit_bytes", "Limit for each kind of memory in manykv_admission_bytes.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.RequestBytes) })},
	{family{"manykv_refused_calls_total", "Calls refused because the node was overloaded, short of memory or stopping, or they exceeded a limit.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.RefusedCalls + g.node.intake.Refused() })},

	{family{"manykv_read_index_total", "Confirmations of a leader by a majority. Concurrent reads share one.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Confirmations })},
	{family{"manykv_read_lease_total", "Reads that leaders answered under a lease.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Leased })},
	{family{"manykv_read_index_reads_total", "Reads of a shard that needed a confirmed leader or a lease.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Reads })},
	{family{"manykv_read_index_failures_total", "Confirmations of a leader that failed.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Failed })},
	{family{"manykv_read_index_messages_total", "Messages sent to confirm leaders.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Messages })},
}
