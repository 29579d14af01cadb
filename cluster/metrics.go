package cluster

import (
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/cluster/internal/requests"
	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/raftnet"
)

// A node's metrics, in two tables. Names follow Prometheus' conventions: the unit is in the name,
// and counters end in _total.

// eventMetrics holds the metrics that are recorded as events happen. Each request is counted once, by
// its worst outcome.
var eventMetrics = struct {
	parts, batches, keys, bytes, slow, commitBytes, commitSeconds, refusedTransactions, bulkDeletions family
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

	// A node only counts calls of the deprecated CountRefusedTransaction. `manykv server` replaces this collector with that of its Redis gateway.
	refusedTransactions: family{"manykv_redis_refused_transactions_total", "Redis transactions refused because their keys are in several slots. Libraries often hide this error.", nil},
	// Only `manykv server` counts these, in the same way.
	bulkDeletions: family{"manykv_redis_bulk_deletions_total", "Redis pipelines with so many deletes that these got the weaker order.", nil},
}

type family struct {
	name, help string
	labels     []string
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
	bulkDeletions := eventMetrics.bulkDeletions.counter()
	bulkDeletions.WithLabelValues() // shows it as 0
	m := &meter{
		slow: slow.WithLabelValues(), commitBytes: commitBytes.WithLabelValues(), commitSeconds: commitSeconds.WithLabelValues(),
		refusedTransactions: refusedTransactions.WithLabelValues(),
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
	return m, []prometheus.Collector{parts, batches, keys, bytes, slow, commitBytes, commitSeconds, refusedTransactions, bulkDeletions}
}

// metricsSnapshot holds the state and counters of a node's parts at one moment.
type metricsSnapshot struct {
	node      *Node
	status    coordinator.NodeStatus
	log       raftlog.Stats
	transport transport.Stats
	raft      raftnet.Stats
	reads     readindex.Stats
	store     fsm.Stats

	bucketTraffic, userTraffic map[string]traffic.Counts
	sizes                      []kv.BucketSize
}

// sample is a value with its label values.
type sample struct {
	value  float64
	labels []string
}

// metric is a row of the table of metrics that are read at each scrape.
type metric struct {
	family
	kind prometheus.ValueType
	read func(g *metricsSnapshot) []sample
}

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

// statusMetrics is the table of these metrics.
var statusMetrics = append([]metric{
	{family{"manykv_node_info", "Always 1; the labels have the node's name, cluster and version.", []string{"node", "cluster", "version"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{1, []string{string(g.status.Node), g.status.Cluster, g.status.Version}}}
	}},
	{family{"manykv_map_epoch", "Version of the cluster map that the node has.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.status.Epoch })},
	{family{"manykv_map_shards", "Number of shards in the node's map, without the meta group.", nil}, gauge, countShards(func(g *sharding.Group) bool { return g.Shard != sharding.Meta })},
	{family{"manykv_map_splitting_shards", "Shards that are splitting, according to the node's map.", nil}, gauge, countShards(func(g *sharding.Group) bool { return g.Child != sharding.Meta })},
	{family{"manykv_map_moving_shards", "Shards that are gaining or losing a replica, according to the node's map.", nil}, gauge, countShards((*sharding.Group).Moving)},
	{family{"manykv_users", "Number of users. With 0, every client with a certificate of the cluster has full access.", nil}, gauge, func(g *metricsSnapshot) []sample {
		if u := g.node.access.Users(); u != nil {
			return []sample{{float64(u.Len()), nil}}
		}
		return nil
	}},
	{family{"manykv_access_denied_total", "Calls refused because the user does not exist or lacks a role.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.node.access.Denied() })},
	{family{"manykv_authentication_failures_total", "Attempts to authenticate with an unknown user or a wrong secret.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.node.access.WrongSecrets() })},

	{family{"manykv_shard_leader", "1 if this node leads the shard.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Role == "leader") })},
	{family{"manykv_shard_has_leader", "1 if the replica knows the leader of the shard.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Leader != "") })},
	{family{"manykv_shard_quarantined", "1 if the replica takes no part in its Raft group because its log or state has lost data.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return flag(s.Reason != "") })},
	{family{"manykv_shard_bytes", "Estimated size of the replica's data on disk.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return s.Bytes })},
	{family{"manykv_shard_term", "Raft term of the replica.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Term })},
	{family{"manykv_shard_commit_index", "Last log entry that the replica knows to be committed.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Commit })},
	{family{"manykv_shard_applied_index", "Last log entry that the replica has applied.", []string{"shard"}}, gauge, perShard(func(s *coordinator.ShardStatus) uint64 { return s.Applied })},
	{family{"manykv_shard_last_index", "Last entry of the replica's log.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Last })},
	{family{"manykv_shard_lag_entries", "Entries that the replica knows to be committed and has not applied yet.", []string{"shard"}}, gauge, perRunning(func(s *coordinator.ShardStatus) uint64 { return s.Commit - min(s.Commit, s.Applied) })},

	{family{"manykv_log_entries_total", "Raft entries of all shards written to the log.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Entries })},
	{family{"manykv_log_carried_bytes_total", "Bytes copied to the end of the log so that older parts could be deleted.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Carried })},
	{family{"manykv_log_reclaimed_bytes_total", "Bytes of the log that were deleted.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Reclaimed })},
	{family{"manykv_log_bytes", "Size of the Raft log of all shards, which journal_bytes limits.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.log.Journal) })},
	{family{"manykv_log_live_bytes", "Bytes of the log that are still needed.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.log.Live) })},

	{family{"manykv_read_index_total", "Confirmations of a shard's leader by a majority, for linearizable reads. All reads that wait at the time share one.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Confirmations })},
	{family{"manykv_read_lease_total", "Reads that leaders answered under a lease, without asking other nodes.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Leased })},
	{family{"manykv_read_index_reads_total", "Reads of a shard that needed a confirmed leader or a lease.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Reads })},
	{family{"manykv_read_index_failures_total", "Confirmations that failed: no majority answered, or the leader had lost its role or was not ready yet.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Failed })},
	{family{"manykv_read_index_messages_total", "Messages sent to other nodes to confirm leaders. One serves all shards that wait.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.reads.Messages })},

	{family{"manykv_disk_size_bytes", "Size of the file system that has the data directory.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Size) })},
	{family{"manykv_disk_free_bytes", "Free space of that file system.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Free) })},
	{family{"manykv_disk_room_bytes", "Bytes that can be added before the node counts as full. At 0, shards without a majority that has room refuse new data.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Room) })},
	{family{"manykv_disk_reserve_bytes", "Size of the file that the node frees when it needs the space.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Reserve) })},

	{family{"manykv_store_bytes", "Size of the data on disk, without the log.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.DiskBytes })},
	{family{"manykv_store_cache_hits_total", "Blocks of the store found in the block cache.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CacheHits })},
	{family{"manykv_store_cache_misses_total", "Blocks of the store read from disk.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CacheMisses })},
	{family{"manykv_value_cache_hits_total", "Keys read that were in the value cache or the write buffer.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.ValueHits })},
	{family{"manykv_value_cache_misses_total", "Keys read that were neither in the value cache nor in the write buffer: they were on disk, or missing.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.ValueMisses })},
	{family{"manykv_value_cache_bytes", "Memory that the value cache uses.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValueBytes })},
	{family{"manykv_value_cache_limit_bytes", "Limit of the value cache: value_cache_bytes, or its share of memory.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValueLimit })},
	{family{"manykv_value_cache_pairs", "Pairs in the value cache.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValuePairs })},
	{family{"manykv_store_buffer_bytes", "Bytes in the write buffers, limited by write_buffer_bytes.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.BufferBytes })},
	{family{"manykv_store_buffer_moves_total", "How often the write buffer of a shard was moved to the tables.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.BufferMoves })},
	{family{"manykv_store_incomplete_indexes", "Indexes of ordered buckets that this node is still building, one for each bucket and shard.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.IncompleteIndexes })},
	{family{"manykv_store_flushes_total", "Memtables written to disk.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.Flushes })},
	{family{"manykv_store_compactions_total", "Completed compactions.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.Compactions })},
	{family{"manykv_store_flushed_bytes_total", "Bytes of tables that flushes have written.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.FlushedBytes })},
	{family{"manykv_store_compacted_bytes_total", "Bytes of tables that compactions have written.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CompactedBytes })},
	{family{"manykv_store_layers", "Overlapping tables in the store's first level. Each flush adds one, and compactions remove them.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.Layers })},
	{family{"manykv_store_compaction_debt_bytes", "Estimated number of bytes to compact.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.CompactionDebt })},

	{family{"manykv_memory_limit_bytes", "Memory that the node may use: the setting memory or its default. 0 if the node does not limit it.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.Memory) })},
	{family{"manykv_admission_bytes", "Memory that counts against request_bytes: for requests being received or served, for writes in progress, and for answers being built or sent.", []string{"what"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{
			{float64(g.transport.InflightBytes), []string{"requests"}},
			{float64(g.node.writes.Used()), []string{"writes"}},
			{float64(g.node.answers.Used() + g.node.collected.Used()), []string{"answers"}},
		}
	}},
	{family{"manykv_admission_limit_bytes", "Limit for each kind of memory in manykv_admission_bytes: request_bytes.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.cfg.RequestBytes) })},
	{family{"manykv_refused_calls_total", "Calls refused before they were served, because the node was over its memory limit or stopping, or there were too many or too large ones.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.RefusedCalls })},

	{family{"manykv_certificate_expiry_timestamp_seconds", "When the certificates of the node and its CA expire, in seconds since 1970.", []string{"role"}}, gauge, func(g *metricsSnapshot) []sample {
		return []sample{{float64(g.status.Certificate.Until.Unix()), []string{"node"}}, {float64(g.status.CA.Until.Unix()), []string{"ca"}}}
	}},
	{family{"manykv_transport_bytes_total", "Bytes sent and received in calls and Raft messages, without snapshots.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.BytesIn, g.transport.BytesOut })},
	{family{"manykv_transport_frames_total", "Frames of calls and Raft messages sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.FramesIn, g.transport.FramesOut })},
	{family{"manykv_transport_bulk_bytes_total", "Bytes of snapshots sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.BulkIn, g.transport.BulkOut })},
	{family{"manykv_transport_writes_total", "Writes to connections. Several frames may share one.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.WritesOut })},
	{family{"manykv_transport_connections", "Open connections with nodes and clients.", []string{"direction"}}, gauge, inOut(func(g *metricsSnapshot) (in, out uint64) {
		return uint64(g.transport.Accepted), uint64(g.transport.Dialled)
	})},
	{family{"manykv_transport_carrier_connections", "Open connections that this node made to others.", []string{"carrier"}}, gauge, func(g *metricsSnapshot) []sample {
		tcp := g.transport.DialledTCP
		return []sample{{float64(tcp), []string{"tcp"}}, {float64(g.transport.Dialled - tcp), []string{"quic"}}}
	}},
	{family{"manykv_transport_dial_failures_total", "Failed attempts to connect.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.DialFailures })},
	{family{"manykv_transport_refused_peers_total", "Connections refused because of a certificate.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.RefusedPeers })},
	{family{"manykv_transport_bad_streams_total", "Connections closed because of invalid data.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.transport.BadStreams })},

	{family{"manykv_raft_messages_total", "Raft messages of all shards sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.MessagesReceived, g.raft.MessagesSent })},
	{family{"manykv_raft_frames_total", "Frames that carried Raft messages.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.FramesReceived, g.raft.FramesSent })},
	{family{"manykv_raft_dropped_messages_total", "Raft messages that this node dropped.", []string{"reason"}}, counter, func(g *metricsSnapshot) []sample {
		r := &g.raft
		return []sample{
			{float64(r.DroppedQueueFull), []string{"queue full"}}, {float64(r.DroppedExpired), []string{"expired"}},
			{float64(r.DroppedUnsent), []string{"unsent"}}, {float64(r.DroppedForged), []string{"forged"}},
			{float64(r.DroppedMalformed), []string{"malformed"}}, {float64(r.DroppedNoGroup), []string{"no group"}},
			{float64(r.DroppedInboxFull), []string{"inbox full"}}, {float64(r.DroppedAbstained), []string{"abstained"}},
			{float64(r.DroppedLate), []string{"late"}},
		}
	}},
	{family{"manykv_raft_snapshots_total", "Snapshots sent and installed.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.raft.SnapshotsReceived, g.raft.SnapshotsSent })},

	{family{"manykv_gossip_members", "Nodes known to gossip.", []string{"state"}}, gauge, func(g *metricsSnapshot) []sample {
		alive := 0
		for _, m := range g.status.Members {
			alive += int(flag(m.Alive))
		}
		return []sample{{float64(alive), []string{"alive"}}, {float64(len(g.status.Members) - alive), []string{"gone"}}}
	}},
	{family{"manykv_gossip_packets_total", "Gossip packets sent and received.", []string{"direction"}}, counter, inOut(func(g *metricsSnapshot) (in, out uint64) { return g.transport.PacketsIn, g.transport.PacketsOut })},
	{family{"manykv_gossip_dropped_packets_total", "Gossip packets dropped because they were sent with another gossip key, or too many came at once.", []string{"reason"}}, counter, func(g *metricsSnapshot) []sample {
		return []sample{{float64(g.transport.ForgedPackets), []string{"forged"}}, {float64(g.transport.DroppedPackets), []string{"too many"}}}
	}},
}, trafficMetrics...)

func flag(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func one(of func(*metricsSnapshot) uint64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample { return []sample{{float64(of(g)), nil}} }
}

func inOut(of func(*metricsSnapshot) (in, out uint64)) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample {
		in, out := of(g)
		return []sample{{float64(in), []string{"in"}}, {float64(out), []string{"out"}}}
	}
}

// countShards counts shards of the node's map. Without a map there is no sample.
func countShards(which func(*sharding.Group) bool) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample {
		m := g.node.peers.Map()
		if m == nil {
			return nil
		}
		var count uint64
		for s := range sharding.Shard(len(m.Groups) + 1) {
			count += flag(which(m.Group(s)))
		}
		return []sample{{float64(count), nil}}
	}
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

// collector exports the scraped metrics.
type collector struct {
	n     *Node
	descs []*prometheus.Desc // descriptions, by index in statusMetrics
}

// Metrics returns collectors for all metrics of the node. They may be used from any goroutine, even
// during and after Close.
func (n *Node) Metrics() []prometheus.Collector {
	c := &collector{n: n}
	for i := range statusMetrics {
		c.descs = append(c.descs, prometheus.NewDesc(statusMetrics[i].name, statusMetrics[i].help, statusMetrics[i].labels, nil))
	}
	return append([]prometheus.Collector{c}, n.collectors...)
}

// MetricInfo describes one of a node's metrics.
type MetricInfo struct {
	Name, Help string
	Type       string // "counter", "gauge" or "histogram"
	Labels     []string
}

// DescribeMetrics describes what Node.Metrics collects, ordered by name.
func DescribeMetrics() (all []MetricInfo) {
	add := func(kind string, families ...family) {
		for _, f := range families {
			all = append(all, MetricInfo{Name: f.name, Help: f.help, Type: kind, Labels: f.labels})
		}
	}
	o := &eventMetrics
	add("histogram", o.parts, o.batches, o.commitBytes, o.commitSeconds)
	add("counter", o.keys, o.bytes, o.slow, o.refusedTransactions, o.bulkDeletions)
	for i := range statusMetrics {
		kind := "counter"
		if statusMetrics[i].kind == gauge {
			kind = "gauge"
		}
		add(kind, statusMetrics[i].family)
	}
	slices.SortFunc(all, func(a, b MetricInfo) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	g := &metricsSnapshot{
		node: c.n, status: c.n.briefStatus(), log: c.n.logs.Stats(), transport: c.n.trans.Stats(), raft: c.n.replicas.Net.Stats(),
		reads: c.n.confirm.Stats(), store: c.n.store.Stats(), sizes: labelledSizes(c.n.controller.Sizes()),
	}
	g.bucketTraffic, g.userTraffic = c.n.traffic.sampler.Counters()
	c.n.shardSizes(g.status.Shards)
	for i := range statusMetrics {
		for _, s := range statusMetrics[i].read(g) {
			to <- prometheus.MustNewConstMetric(c.descs[i], statusMetrics[i].kind, s.value, s.labels...)
		}
	}
}
