package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cluster"
)

const metricsHeader = "\n| metric | meaning |\n|---|---|\n"

const metricsIntro = "# Metrics\n\n" +
	"<!-- Made by `make docs`: change cluster/metrics_*.go or cmd/manykv/metricspage.go instead. -->\n\n" +
	"A node serves these metrics, and the standard `go_*` and `process_*`, at `/metrics` of its [`http` address](observability.md).\n" +
	"Names that end in `_total` are counters, histograms are marked, and the rest are gauges.\n" + metricsHeader

const followerMetrics = "\n## Continuous backup\n\n`manykv backup --follow --http ADDRESS` serves these:\n" + metricsHeader +
	"| `manykv_backup_age_seconds` | Age of the latest moment that can be restored, or the time since the start if there is none yet. |\n" +
	"| `manykv_backup_gaps_total` | Times that changes of a shard were missed, so that it had to be read again. |\n"

const guestMetricsIntro = "\n## WebAssembly guests\n\n`manykv wasm serve --http ADDRESS` serves these:\n" + metricsHeader

// metricLabels explains the labels of the metrics.
var metricLabels = []struct{ name, help string }{
	{"bucket, user", "a name, `other` for the rest, or `:anonymous`. The name \"other\" appears as `name:other`"},
	{"carrier", "`tcp`, or `quic` where TCP is blocked"},
	{"cluster, version", "the cluster's ID and the program's version"},
	{"condition, cause", "a node's health, and why it is slow: `processor`, `disk` or `network`"},
	{"direction", "`in` or `out`, seen from this node"},
	{"member, node, peer", "a node's name"},
	{"operation", "`get`, `set-many` and so on; by bucket or user, `read` or `write`"},
	{"outcome", "the worst among a request's keys: `ok`, `redirected` to the leader, `refused` as invalid, `busy`, `unavailable` or `unknown`"},
	{"reason", "why a message was dropped. Raft repeats messages, so a few are harmless"},
	{"resource", "`processor` or `disk`"},
	{"result", "`hit` or `miss`"},
	{"role", "`node` or `ca`"},
	{"shard", "a shard's number; 0 is the meta group"},
	{"state", "`alive` or `gone`"},
	{"task", "`bulk-writes`, `flush`, `compaction`, `expiry`, `backup`, `transfer` of shards, `warming` and `pruning` of the cache, " +
		"`key-filters`, `indexes`, `sizes` of buckets, `scrubbing` for damage, or `hashing` to compare replicas"},
	{"what", "`requests` being received or served, `writes` in progress, `answers` being built"},
}

// metricsPage returns docs/metrics.md.
func metricsPage(*cobra.Command) string {
	var page strings.Builder
	page.WriteString(metricsIntro)
	for _, m := range cluster.DescribeMetrics() {
		page.WriteString(metricRow(m.Name, m.Type, m.Labels, m.Help))
	}
	page.WriteString("\n## Labels\n\n| label | values |\n|---|---|\n")
	for _, l := range metricLabels {
		fmt.Fprintf(&page, "| %s | %s |\n", l.name, l.help)
	}
	page.WriteString(followerMetrics)
	page.WriteString(guestMetricsIntro)
	for _, m := range guestMetrics {
		page.WriteString(metricRow(m.name, m.kind, m.labels, m.help))
	}
	return page.String()
}

// metricRow shows a metric's labels as Prometheus does, and its type unless the name implies it.
func metricRow(name, kind string, labels []string, help string) string {
	implied := "gauge"
	if strings.HasSuffix(name, "_total") {
		implied = "counter"
	}
	if len(labels) > 0 {
		name += "{" + strings.Join(labels, ",") + "}"
	}
	note := ""
	if kind != implied {
		note = " (" + kind + ")"
	}
	return fmt.Sprintf("| `%s`%s | %s |\n", name, note, inTable(help))
}
