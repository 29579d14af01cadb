//go:build linux

package catchup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
)

// The targets.
const (
	maxOverhead  = 1.2 // bytes that are sent for each byte that a node needs
	maxSlowdown  = 3   // of other clients' 99th percentile
	maxOutage    = 3   // seconds until writes resume
	minRatio     = 0.8 // of catching up at a distance, to the baseline; the rest allows for noise
	maxTransfers = 1
)

const (
	// The light client sets this number of single keys per second, and gets as many.
	lightWrites = 100
	lightKeys   = 1000
	// calmTime is how long the light client is measured before the catch-up.
	calmTime = 10 * time.Second
	// A node is quiet if it finishes no compaction in quietTime, which outlasts the 3 s after which an idle one
	// begins to compact. The scenario continues after maxQuietWait in any case.
	quietTime    = 4 * time.Second
	maxQuietWait = 24 * time.Second

	roundTrip = 40 * time.Millisecond
)

// restart measures what a node receives after it has missed a part of the data, and what that costs another client.
func restart(ctx context.Context, c Config) ([]Row, error) {
	return c.measure(ctx, testbed.Setup{}, (*run).restart)
}

func (r *run) restart(ctx context.Context) error {
	peer, node := r.Nodes[0], r.Nodes[2]
	light, err := r.load(ctx, single, lightKeys)
	if err != nil {
		return err
	}
	data, err := r.load(ctx, large, r.DataMB*mb/large.blockBytes())
	if err != nil {
		return err
	}
	if err := r.awaitHealthy(ctx); err != nil {
		return err
	}
	absent, err := r.leave(ctx, node, peer)
	if err != nil {
		return err
	}
	missed := r.MissedMB * mb / large.blockBytes()
	if err := r.overwrite(ctx, data, missed); err != nil {
		return err
	}
	if err := r.awaitQuiet(ctx, r.Nodes[:2]); err != nil {
		return err
	}

	// The verdicts cost CPU time, so they are also taken while the light client is measured alone.
	stopVerdicts := r.watchVerdicts(ctx)
	load, calm := r.startSteady(ctx, light, lightWrites), time.Now()
	wait.For(ctx, calmTime)
	started := time.Now()
	startTime, err := r.start(ctx, node)
	if err != nil {
		return err
	}
	caught, err := r.awaitCatchUp(ctx, node, peer, absent, coarsePause)
	if err != nil {
		return err
	}
	calls, received := load.stop(), caught.metrics.received()
	what := fmt.Sprintf("a node with %d MB has missed %d MB: bytes received ÷ bytes missed", r.DataMB, r.MissedMB)
	r.report(
		atMost(what, "%.2f", received/float64(missed*large.blockBytes()), maxOverhead),
		atMost("snapshots received", "%.0f", caught.metrics[snapshotsIn], 0),
		detail("start", "%.1f s", startTime.Seconds()),
		detail("from the start until it has caught up", "%.1f s", caught.ended.Sub(started).Seconds()),
		detail("catch-up", "%s", throughput(received, caught.duration())),
		detail("verdicts during the catch-up", "%s", stopVerdicts(caught.began, caught.lastBehind)),
		slowdown("set", latencies(calls, true, calm, started), latencies(calls, true, caught.began, caught.ended)),
		slowdown("get", latencies(calls, false, calm, started), latencies(calls, false, caught.began, caught.ended)),
	)
	return nil
}

// leave stops a node, and returns the metrics of a peer just afterwards.
func (r *run) leave(ctx context.Context, node, peer *testbed.Node) (metrics, error) {
	if err := r.stop(node); err != nil {
		return nil, err
	}
	return scrape(ctx, peer)
}

// awaitQuiet waits for compactions, which would make the time before a catch-up look worse than it is.
func (r *run) awaitQuiet(ctx context.Context, nodes []*testbed.Node) error {
	compacted := -1.0
	for range maxQuietWait / quietTime {
		m, err := scrape(ctx, nodes...)
		if err != nil || m[compactedBytes] == compacted {
			return err
		}
		compacted = m[compactedBytes]
		wait.For(ctx, quietTime)
	}
	r.report(detail("compactions before the catch-up", "still running after %v", maxQuietWait))
	return nil
}

// watchVerdicts takes verdicts until stop is called, which returns the different ones between two times.
func (r *run) watchVerdicts(ctx context.Context) (stop func(from, to time.Time) string) {
	type sample struct {
		asked, answered time.Time
		summary         string
	}
	var samples []sample
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	r.background.Go(func() {
		defer close(done)
		for range wait.Every(ctx, verdictPause) {
			asked := time.Now()
			if v, err := r.verdict(ctx); err == nil {
				samples = append(samples, sample{asked, time.Now(), v.Summary})
			}
		}
	})
	return func(from, to time.Time) string {
		cancel()
		<-done
		var summaries []string
		for _, s := range samples {
			if s.asked.After(from) && s.answered.Before(to) {
				summaries = append(summaries, s.summary)
			}
		}
		if len(summaries) == 0 {
			return "none was taken in time"
		}
		return strings.Join(slices.Compact(summaries), " → ")
	}
}

// slowdown compares the 99th percentiles of sorted latencies.
func slowdown(operation string, before, during []time.Duration) Row {
	row := atMost("another client's 99th percentile of "+operation+" during the catch-up ÷ before it", "%.1f", p99(during)/p99(before), maxSlowdown)
	row.Figure += fmt.Sprintf(" (%.1f ms of %d calls ÷ %.1f ms)", p99(during), len(during), p99(before))
	return row
}

// p99 returns the 99th percentile of sorted latencies in milliseconds; NaN if there are none.
func p99(sorted []time.Duration) float64 {
	if len(sorted) == 0 {
		return math.NaN()
	}
	return float64(sorted[(len(sorted)*99-1)/100]) / float64(time.Millisecond)
}

// distance compares how fast two programs send small entries to a distant follower.
func distance(ctx context.Context, c Config) (rows []Row, err error) {
	var rates []float64
	for i, program := range []testbed.Program{c.Baseline, c.Program} {
		own := c
		own.Program, own.Dir = program, filepath.Join(c.Dir, fmt.Sprint(i))
		measured, err := own.measure(ctx, oneShard(), func(r *run, ctx context.Context) error {
			rate, err := r.distance(ctx)
			rates = append(rates, rate)
			return err
		})
		rows = append(rows, slices.DeleteFunc(measured, func(row Row) bool { return !row.Missed })...)
		if err != nil {
			return rows, err
		}
	}
	ratio := rates[1] / rates[0]
	return append(rows, Row{
		What:   fmt.Sprintf("catching up %d small entries at %v ÷ the baseline", c.Entries, roundTrip),
		Figure: fmt.Sprintf("%.2f (%.0f ÷ %.0f entries/s)", ratio, rates[1], rates[0]),
		Target: fmt.Sprint("≥ ", minRatio), Missed: ratio < minRatio,
	}), nil
}

// distance returns how many entries per second a distant follower catches up, while nobody writes.
func (r *run) distance(ctx context.Context) (float64, error) {
	leader, node := r.Nodes[0], r.Nodes[2]
	data, err := r.load(ctx, single, lightKeys)
	if err != nil {
		return 0, err
	}
	if err := r.awaitLeader(ctx, leader); err != nil {
		return 0, err
	}
	absent, err := r.leave(ctx, node, leader)
	if err != nil {
		return 0, err
	}
	if err := r.writeEntries(ctx, data, r.Entries); err != nil {
		return 0, err
	}
	r.setLinks(node, vnet.Link{Latency: roundTrip / 2})
	if _, err := r.start(ctx, node); err != nil {
		return 0, err
	}
	caught, err := r.awaitCatchUp(ctx, node, leader, absent, finePause)
	if err != nil {
		return 0, err
	}
	if caught.metrics[snapshotBytesIn] > 0 {
		return 0, errors.New("the follower received a snapshot instead of the entries")
	}
	entries := caught.metrics[appliedIndex+onlyShard] - absent[lastIndex+onlyShard]
	r.printf("%s caught up %.0f entries in %.2f s", node.Name, entries, caught.duration().Seconds())
	return entries / caught.duration().Seconds(), nil
}

// writeEntries makes one call after the other, because concurrent ones would share entries.
func (r *run) writeEntries(ctx context.Context, d *dataset, entries int) error {
	r.printf("writing %d entries", entries)
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	for i := range entries {
		if err := d.write(ctx, i%len(d.versions), 1); err != nil {
			return fmt.Errorf("entry %d of %d: %w", i+1, entries, err)
		}
	}
	return nil
}
