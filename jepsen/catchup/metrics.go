//go:build linux

package catchup

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/jepsen/testbed"
)

// The series that the scenarios read. Counters begin at 0 with each start of a node.
const (
	messageBytesIn   = `manykv_transport_bytes_total{direction="in"}`
	snapshotBytesIn  = `manykv_transport_bulk_bytes_total{direction="in"}`
	snapshotBytesOut = `manykv_transport_bulk_bytes_total{direction="out"}`
	snapshotsIn      = `manykv_raft_snapshots_total{direction="in"}`
	truncatedBytes   = `manykv_log_reclaimed_bytes_total`
	keptBytes        = `manykv_log_kept_bytes`
	compactedBytes   = `manykv_store_compacted_bytes_total`

	// These have a series for each shard.
	commitIndex  = `manykv_shard_commit_index`
	appliedIndex = `manykv_shard_applied_index`
	lastIndex    = `manykv_shard_last_index`
	isLeader     = `manykv_shard_leader`
)

// onlyShard is the label of the data shard in a cluster that has one.
const onlyShard = `{shard="1"}`

// scrapeTimeout is long enough for a node on an overloaded machine.
const scrapeTimeout = 20 * time.Second

// scraper ignores the environment's proxies.
var scraper = &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: scrapeTimeout}

// metrics has the value of each series, by its name with labels.
type metrics map[string]float64

// scrape returns the sums of the nodes' metrics.
func scrape(ctx context.Context, nodes ...*testbed.Node) (metrics, error) {
	sums := make(metrics)
	for _, node := range nodes {
		text, err := get(ctx, "http://"+node.Metrics+"/metrics")
		if err == nil {
			err = sums.add(text)
		}
		if err != nil {
			return nil, fmt.Errorf("metrics of %s: %w", node.Name, err)
		}
	}
	return sums, nil
}

func get(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := scraper.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }() // it has only been read
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// add adds the series of a text in Prometheus's format. It fails if a counter is missing, which would otherwise
// read as 0 and meet its target.
func (m metrics) add(text string) error {
	for line := range strings.Lines(text) {
		space := strings.LastIndexByte(line, ' ')
		if space < 0 || line[0] == '#' {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			return err
		}
		m[line[:space]] += value
	}
	for _, series := range []string{messageBytesIn, snapshotBytesIn, snapshotBytesOut, snapshotsIn, truncatedBytes, compactedBytes} {
		if _, found := m[series]; !found {
			return fmt.Errorf("%s is missing", series)
		}
	}
	return nil
}

// received returns the bytes of all calls, entries and snapshots that have arrived.
func (m metrics) received() float64 { return m[messageBytesIn] + m[snapshotBytesIn] }

// behind returns how many entries a node has yet to apply, of those that another knows to be committed. Both must have
// replicas of all shards.
func (m metrics) behind(other metrics) (entries float64) {
	for series, commit := range other {
		if shard, found := strings.CutPrefix(series, commitIndex); found {
			entries += max(0, commit-m[appliedIndex+shard])
		}
	}
	return entries
}

// hasMoreThan reports whether a node has received part of a snapshot, or entries that another did not have.
func (m metrics) hasMoreThan(other metrics) bool {
	for series, last := range other {
		if strings.HasPrefix(series, lastIndex) && m[series] > last {
			return true
		}
	}
	return m[snapshotBytesIn] > 0
}

// peakMemory returns the largest resident size that a running node has had since its start, in bytes.
func peakMemory(node *testbed.Node) (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", node.Pid()))
	if err != nil {
		return 0, err
	}
	var kib float64
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(line, &kib); err != nil {
		return 0, fmt.Errorf("peak memory of %s: %w", node.Name, err)
	}
	return kib * 1024, nil
}
