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
	parts: family{"manykv_request_duration_seconds", "Duration of requests that this node served. A write sends one to each node that leads some of its keys, and again for keys whose leader has changed. A read usually sends only one.",
		[]string{"operation", "outcome"}},
	batches: family{"manykv_batch_duration_seconds", "Duration of whole batches that this node split among the nodes for clients with --through.",
		[]string{"operation", "outcome"}},
	keys: family{"manykv_request_keys_total", "Keys in requests that this node served, without redirected ones.", []string{"operation"}},
	bytes: family{"manykv_request_bytes_total", "Bytes of requests and of their responses.",
		[]string{"operation", "direction"}},
	slow:          family{"manykv_slow_requests_total", "Requests that took slow_call or longer.", nil},
	commitBytes:   family{"manykv_log_commit_bytes", "Size of records in the log. Entries that share a sync form one record.", nil},
	commitSeconds: family{"manykv_log_commit_seconds", "Duration of writing and syncing a record of the log. Every write waits for it on a majority of the replicas.", nil},

	// `manykv server` replaces these collectors with those of its Redis gateway.
	refusedTransactions: family{"manykv_redis_refused_transactions_total", "Redis commands and transactions refused because their keys are in several slots. Libraries often hide this error.", nil},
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
	{family{"manykv_authentication_failures_total", "Attempts to authenticate with an unknown user or a wrong secret.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.node.access.WrongSecrets() })},

	{family{"manykv_memory_limit_bytes", "Memory that the node may use: the setting memory or its default. 0 if the node does not limit it.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.Memory) })},
	{family{"manykv_admission_bytes", "Memory that counts against request_bytes: for requests being received or served, for writes in progress, and for answers being built or sent.", []string{"what"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{
			{float64(g.transport.InflightBytes), []string{"requests"}},
			{float64(g.node.writes.Used()), []string{"writes"}},
			{float64(g.node.answers.Used() + g.node.collected.Used()), []string{"answers"}},
		}
	}},
	{family{"manykv_admission_limit_bytes", "Limit for each kind of memory in manykv_admission_bytes: request_bytes.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.RequestBytes) })},
	{family{"manykv_refused_calls_total", "Calls refused before they were served, because the node was overloaded, over its memory limit or stopping, or there were too many or too large ones.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.RefusedCalls + g.node.intake.Refused() })},

	{family{"manykv_read_index_total", "Confirmations of a shard's leader by a majority, for linearizable reads. All reads that wait at the time share one.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Confirmations })},
	{family{"manykv_read_lease_total", "Reads that leaders answered under a lease, without asking other nodes.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Leased })},
	{family{"manykv_read_index_reads_total", "Reads of a shard that needed a confirmed leader or a lease.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Reads })},
	{family{"manykv_read_index_failures_total", "Confirmations that failed: no majority answered, or the leader had lost its role or was not ready yet.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Failed })},
	{family{"manykv_read_index_messages_total", "Messages sent to other nodes to confirm leaders. One serves all shards that wait.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Messages })},
}
