package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/tools/bench/mix"
)

var (
	expiryRows   = list{"churn", "at-once", "cold", "extended", "trickle", "even-trickle", "deleted", "rewrites"}
	expiryStores = list{"manykv", released}
)

// expiryScenarios has the cluster and the measurement of each row.
var expiryScenarios = map[string]struct {
	nodes   int
	memory  string
	measure func(*expiryRun, context.Context) error
}{
	"churn":        {nodes, threeNodesMemory, (*expiryRun).churn},
	"at-once":      {nodes, threeNodesMemory, (*expiryRun).atOnce},
	"cold":         {1, "256MiB", (*expiryRun).cold},
	"extended":     {nodes, "1GiB", (*expiryRun).extended},
	"trickle":      {nodes, "1GiB", func(e *expiryRun, ctx context.Context) error { return e.trickle(ctx, 600) }},
	"even-trickle": {nodes, "1GiB", func(e *expiryRun, ctx context.Context) error { return e.trickle(ctx, 1) }},
	"deleted":      {1, "1GiB", (*expiryRun).deleted},
	"rewrites":     {1, "512MiB", (*expiryRun).rewrites},
}

// expiryRun is the measurement of one row and store. It uses the current Go client also for the release.
type expiryRun struct {
	o      options
	about  *report
	store  string
	nodes  int
	record recorder

	// withCluster sets the other fields.
	*deployment
	client        *client.Client
	bucket, other mix.Store
	lastingRows   uint64 // the number of rows on a node that must outlast the removal
}

func runExpiry(ctx context.Context, o *options, about *report) (failed error) {
	if err := o.checkMixFlags(expiryRows, expiryStores); err != nil {
		return err
	}
	t := newTally(about)
	for _, name := range o.rows {
		for _, store := range inTurn(o.rounds, o.stores) {
			if ctx.Err() != nil {
				break
			}
			s := expiryScenarios[name]
			e := &expiryRun{o: *o, about: about, store: store, nodes: s.nodes, record: t.recorder(name, store)}
			e.o.withMemory(s.memory)
			failed = errors.Join(failed, failureOf(name, store, s.measure(e, ctx)))
		}
	}
	text := about.heading() + "\n" + t.table(o.stores)
	fmt.Print(text)
	return errors.Join(failed, ctx.Err(), o.save(about, o.name, text, ""))
}

// withCluster calls use while a new cluster with two empty buckets runs.
func (e *expiryRun) withCluster(ctx context.Context, use func() error) error {
	return withDeployment(ctx, &e.o, e.about, e.store, e.nodes, func(d *deployment) (err error) {
		var bucket *client.Bucket
		if e.client, bucket, err = d.openBucket(ctx, callTimeout); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, e.client.Close()) }()
		other, err := e.client.EnsureBucket(ctx, "other", kv.BucketOptions{})
		if err != nil {
			return err
		}
		e.deployment, e.bucket, e.other, e.lastingRows = d, mix.Bucket(bucket), mix.Bucket(other), 0
		return use()
	})
}

// fillLasting loads pairs that don't expire during the run.
func (e *expiryRun) fillLasting(ctx context.Context, g *mix.Generator) (err error) {
	if err := g.Fill(ctx); err != nil {
		return err
	}
	e.lastingRows, err = e.countRows(ctx)
	return err
}

// measureLoad runs a workload for --duration, and returns its keys per second.
func (e *expiryRun) measureLoad(ctx context.Context, prefix string, g *mix.Generator) (float64, error) {
	var r benchload.Result
	cpu, err := e.cpuSeconds(func() error {
		r = g.Measure(ctx, e.o.duration)
		return ctx.Err()
	})
	if err != nil {
		return 0, err
	}
	return r.KeysPerSec, e.record.result(prefix, r, cpu)
}

// meanMetric returns the sum of some metrics, averaged over the nodes.
func (e *expiryRun) meanMetric(ctx context.Context, names ...string) (mean float64, err error) {
	for _, name := range names {
		sum, err := e.metricSum(ctx, name)
		if err != nil {
			return 0, err
		}
		mean += sum / float64(e.nodes)
	}
	return mean, nil
}

// recordSpace records what a node stores. Small tables alone could mean that the rows are still in memory.
func (e *expiryRun) recordSpace(ctx context.Context) error {
	size, err := e.meanMetric(ctx, "manykv_store_bytes")
	if err != nil {
		return err
	}
	rows, err := e.countRows(ctx)
	if err != nil {
		return err
	}
	e.record("a node's store on disk, MB", size/1e6)
	e.record("a node's rows", float64(rows))
	return nil
}

// countRows scans all data shards, and sums the rows of their largest replicas, since followers may lag.
// Unlike reads and listings, it sees expired pairs that are still stored, and expiry rows.
func (e *expiryRun) countRows(ctx context.Context) (uint64, error) {
	shards, err := e.listShards(ctx)
	if err != nil {
		return 0, err
	}
	m, err := e.client.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	var total uint64
	for _, s := range shards {
		if s.Shard == sharding.Meta {
			continue
		}
		var maxRows uint64
		for i := range m.Nodes {
			_, _, _, rows, err := e.client.Hash(ctx, m.Nodes[i].ID, s.Shard)
			if err != nil {
				return 0, err
			}
			maxRows = max(maxRows, rows)
		}
		total += maxRows
	}
	return total, nil
}

const (
	// Removal seems finished after quietPolls seconds with at most idleEntries log entries each, besides those of callers.
	quietPolls, idleEntries = 3, 8
	// spareRows allows for the rows that are not about pairs, such as those of sessions.
	spareRows = 100
)

// awaitRemoval waits until no replica stores an expired pair. It returns when the removal ended, rounded up to a second,
// and the nodes' CPU seconds until then. Scans would disturb the removal, so it counts rows only once the log is quiet.
func (e *expiryRun) awaitRemoval(ctx context.Context, writesPerSecond float64) (end time.Time, cpu float64, err error) {
	const entries = "manykv_log_entries_total"
	total, quiet := 0.0, 0
	last, err := metric(ctx, e.http[0], entries)
	if err != nil {
		return end, 0, err
	}
	for start := time.Now(); time.Since(start) < e.o.settle; {
		began, before := time.Now(), last
		used, err := e.cpuSeconds(func() (err error) {
			if err := pause(ctx, time.Second); err != nil {
				return err
			}
			last, err = metric(ctx, e.http[0], entries)
			return err
		})
		if err != nil {
			return end, 0, err
		}
		total += used
		quiet++
		// Too few entries mean that writes are queueing and share entries, which would hide those of the removal.
		if end.IsZero() || math.Abs((last-before)/time.Since(began).Seconds()-writesPerSecond) > idleEntries {
			end, cpu, quiet = time.Now(), total, 0
		}
		if quiet < quietPolls {
			continue
		}
		rows, err := e.countRows(ctx)
		if err == nil && rows < e.lastingRows {
			err = fmt.Errorf("%d rows are left, want the %d that were to last", rows, e.lastingRows)
		}
		if err != nil || rows <= e.lastingRows+spareRows {
			return end, cpu, err
		}
		progress("the log is quiet, but %d rows are left; counting them has disturbed the measurement", rows-e.lastingRows)
		end = time.Time{}
	}
	return end, 0, fmt.Errorf("the removal has not ended within --settle %v", e.o.settle)
}

// verifyRemoval waits for the last TTL to pass, and records how long the nodes then need to remove all expired pairs.
func (e *expiryRun) verifyRemoval(ctx context.Context, ttl time.Duration) error {
	if err := pause(ctx, ttl); err != nil {
		return err
	}
	start := time.Now()
	end, _, err := e.awaitRemoval(ctx, 0)
	if err == nil {
		e.record("removal after the last expiry, s", end.Sub(start).Seconds())
	}
	return err
}
