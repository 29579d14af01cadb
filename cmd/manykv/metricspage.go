package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cluster"
)

const metricsIntro = `# Metrics

<!-- Made by ` + "`make docs`" + `: change cluster/metrics_*.go or cmd/manykv/metricspage.go instead. -->

A node serves these metrics at ` + "`/metrics`" + ` of its [` + "`http`" + ` address](observability.md), with the ` + "`go_*` and `process_*`" + ` metrics of
Prometheus' Go client. [Alerts](observability.md#alerts) cover the most important ones.

| metric | type | labels | meaning |
|---|---|---|---|
`

const followerMetrics = "\n## Continuous backup\n\n" +
	"[`manykv backup --follow --http ADDRESS`](backup.md#monitor-the-backup-process) serves these, with `go_*` and `process_*`.\n\n" +
	"| metric | type | meaning |\n|---|---|---|\n" +
	"| `manykv_backup_age_seconds` | gauge | Age of the latest moment that can be restored, or the time since the start if there is none yet. |\n" +
	"| `manykv_backup_gaps_total` | counter | Times that changes of a shard were missed, so that it had to be read again. |\n"

const guestMetricsIntro = "\n## WebAssembly guests\n\n" +
	"[`manykv wasm serve --http ADDRESS`](commands.md#manykv-wasm-serve) serves these, with `go_*` and `process_*`.\n\n" +
	"| metric | type | labels | meaning |\n|---|---|---|---|\n"

// metricLabels explains the labels of the metrics.
var metricLabels = []struct{ name, help string }{
	{"bucket, user", "a name, `other` for the sum of the rest, or `:anonymous`: see [metrics by bucket and user](observability.md#metrics-by-bucket-and-user)"},
	{"carrier", "`tcp`, or `quic` where TCP is blocked"},
	{"direction", "`in` or `out`, seen from this node; of a connection: who opened it"},
	{"member, condition, cause", "the name of a node, its health as the cluster has recorded it, and what makes it slow"},
	{"node, cluster, version", "the node's name, the cluster's ID and the program's version"},
	{"operation", "`get`, `get-many`, `set-many` and so on; by bucket or user: `read` or `write`"},
	{"outcome", "the worst outcome of a request's keys: `ok`; `redirected`: another node leads the shard, and the caller retries there; `refused`: invalid or not possible; `busy`: overloaded, or over the memory limit; `unavailable`: no leader or no majority in time; `unknown`: a write that may have been applied"},
	{"peer", "the name of the node that this one has probed"},
	{"reason", "why a message was dropped. `queue full`, `expired`, `unsent`: this node did not send it. Any other reason: this node received it and ignored it. Raft repeats messages, so a few are harmless"},
	{"resource", "`processor` or `disk`"},
	{"result", "`hit` or `miss`"},
	{"role", "`node` for the node's certificate, `ca` for that of its CA"},
	{"shard", "number of the shard; 0 is the meta group, which stores the nodes, buckets and users"},
	{"state", "`alive` or `gone`"},
	{"task", "a kind of [background work](troubleshooting.md#why-is-a-node-slow), such as `compaction`"},
	{"what", "`requests` being received or served, `writes` in progress, `answers` being built"},
}

// metricsPage returns docs/metrics.md.
func metricsPage(*cobra.Command) string {
	var page strings.Builder
	page.WriteString(metricsIntro)
	for _, m := range cluster.DescribeMetrics() {
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", m.Name, m.Type, strings.Join(m.Labels, ", "), inTable(m.Help))
	}
	page.WriteString("\n## Labels\n\n| label | values |\n|---|---|\n")
	for _, l := range metricLabels {
		fmt.Fprintf(&page, "| %s | %s |\n", l.name, l.help)
	}
	page.WriteString(followerMetrics)
	page.WriteString(guestMetricsIntro)
	for _, m := range guestMetrics {
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", m.name, m.kind, strings.Join(m.labels, ", "), inTable(m.help))
	}
	return page.String()
}
