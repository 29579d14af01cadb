package cluster

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/raftnet"
)

// This file collects and describes a node's metrics. The files metrics_*.go define them, one for
// each subject. Names follow Prometheus' conventions: the unit is in the name, and counters end in
// _total.

type family struct {
	name, help string
	labels     []string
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
	cacheReads                 map[string]traffic.Counts
	sizes                      []kv.BucketSize
	heldBack                   []kv.HeldBack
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
var statusMetrics = slices.Concat(shardMetrics, healthMetrics, requestMetrics, trafficMetrics, storageMetrics, pacingMetrics, networkMetrics, vitalsMetrics)

func flag(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func one(of func(*metricsSnapshot) uint64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) []sample { return []sample{{float64(of(g)), nil}} }
}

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
	add("counter", o.keys, o.bytes, o.slow, o.refusedTransactions)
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
	c.n.sizes.fill(g.status.Shards, c.n.measureShards)
	g.cacheReads = c.n.traffic.storage.TotalReads()
	g.heldBack = c.n.traffic.storage.HeldBack()
	for i := range statusMetrics {
		for _, s := range statusMetrics[i].read(g) {
			to <- prometheus.MustNewConstMetric(c.descs[i], statusMetrics[i].kind, s.value, s.labels...)
		}
	}
}
