package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

const (
	replaceReaders = 16
	// cachedOverhead is what the value cache needs for a pair besides its value: the key, headers and the index.
	cachedOverhead = 64
	// otherMemory is a node's memory besides its value cache.
	otherMemory = 1600 << 20
	// Reads have recovered once every rateWindow seconds have recoveredShare of their former rate. Single seconds vary too much.
	rateWindow, recoveredShare = 3, 0.8
	// markerKey has the name under which a bucket was loaded.
	markerKey  = "loaded as"
	nextBucket = bucketName + "-next"
)

var replaceRows, replaceStores = list{"both", "one", "compacted", "kept"}, list{"manykv"}

// replaceScenario is one row.
type replaceScenario struct {
	generations float64 // the size of the value cache
	keepAs      string
	compacted   bool // the switch waits until the nodes have compacted the load
}

var replaceScenarios = map[string]replaceScenario{
	"both":      {generations: 2.4},
	"one":       {generations: 1.2},
	"compacted": {generations: 1.2, compacted: true},
	"kept":      {generations: 1.2, keepAs: bucketName + "-previous"},
}

// replaceRun is the measurement of one row.
type replaceRun struct {
	*deployment
	replaceScenario
	o      options
	record recorder
	client *client.Client
}

func runReplace(ctx context.Context, o *options, about *report) (failed error) {
	if err := o.checkMixFlags(replaceRows, replaceStores); err != nil {
		return err
	}
	const minCacheBytes = 1 << 20
	t := newTally(about)
	for _, name := range inTurn(o.rounds, o.rows) {
		s := replaceScenarios[name]
		r := &replaceRun{o: *o, replaceScenario: s, record: t.recorder(name, "manykv")}
		r.o.valueCache = max(minCacheBytes, int(s.generations*float64(o.keys*(o.value+cachedOverhead))))
		r.o.withMemory(fmt.Sprint(r.o.valueCache + otherMemory))
		err := withDeployment(ctx, &r.o, about, "manykv", nodes, func(d *deployment) (err error) {
			if r.client, _, err = d.openBucket(ctx, callTimeout); err != nil {
				return err
			}
			r.deployment = d
			return errors.Join(r.measure(ctx), r.client.Close())
		})
		failed = errors.Join(failed, failureOf(name, "manykv", err))
	}
	text := about.heading() + "\n" + t.table(o.stores)
	fmt.Print(text)
	return errors.Join(failed, o.save(about, o.name, text, ""))
}

func (r *replaceRun) measure(ctx context.Context) error {
	bucket, err := r.fill(ctx, bucketName)
	if err != nil {
		return err
	}
	if err := errors.Join(r.awaitIdle(ctx), r.recordCached(ctx, "before the load")); err != nil {
		return err
	}
	before, err := measureOp(ctx, r.o.load(bucket, replaceReaders), "get-many")
	if err != nil {
		return err
	}
	r.record("reads before the load, keys/s", before.KeysPerSec)
	if _, err := r.fill(ctx, nextBucket); err != nil {
		return err
	}
	if err := r.recordCached(ctx, "after the load"); err != nil {
		return err
	}
	if r.compacted {
		began := time.Now()
		if err := r.awaitIdle(ctx); err != nil {
			return err
		}
		r.record("the wait for compactions, s", time.Since(began).Seconds())
	}
	if err := r.readAcrossSwitch(ctx, bucket, before.KeysPerSec); err != nil {
		return err
	}
	marker, _, err := bucket.Get(ctx, markerKey)
	if err == nil && string(marker) != nextBucket {
		return fmt.Errorf("the readers see the contents of %q, want those of %q", marker, nextBucket)
	}
	return err
}

func (r *replaceRun) fill(ctx context.Context, name string) (*client.Bucket, error) {
	const writers, batchBytes = 8, 512 << 10
	bucket, err := r.client.EnsureBucket(ctx, name, kv.BucketOptions{Spread: true})
	if err != nil {
		return nil, err
	}
	progress("loading %s", name)
	load := r.o.load(bucket, writers)
	load.Batch = max(1, batchBytes/(r.o.value+cachedOverhead))
	return bucket, errors.Join(load.Fill(ctx, new(benchload.Seen)), bucket.Set(ctx, markerKey, []byte(name)))
}

// awaitIdle waits for the compactions of a load. Those of the first would lower the rate that reads must regain.
func (r *replaceRun) awaitIdle(ctx context.Context) error {
	const period, idleCores = 2 * time.Second, 0.25
	for start := time.Now(); time.Since(start) < r.o.settle; {
		used, err := r.cpuSeconds(func() error { return pause(ctx, period) })
		if err != nil || used < idleCores*period.Seconds() {
			return err
		}
	}
	return fmt.Errorf("the nodes are still busy after --settle %v", r.o.settle)
}

// recordCached records how much the first node caches, which shows whether the row has the memory that it claims.
func (r *replaceRun) recordCached(ctx context.Context, when string) error {
	pairs, err := metric(ctx, r.http[0], "manykv_value_cache_pairs")
	if err == nil {
		r.record("cached generations "+when, pairs/float64(r.o.keys))
	}
	return err
}

// readAcrossSwitch replaces the bucket under the full load of reads.
func (r *replaceRun) readAcrossSwitch(ctx context.Context, bucket *client.Bucket, formerRate float64) error {
	timed := &timedReads{Store: bucket}
	load := r.o.load(timed, replaceReaders)
	load.Duration = math.MaxInt64
	reading, stop := context.WithCancel(ctx)
	var seen benchload.Seen
	done := make(chan benchload.Result)
	go func() { done <- load.Measure(reading, "get-many", &seen) }()
	err := r.replace(ctx, timed)
	if err == nil {
		err = r.awaitRate(ctx, &seen, formerRate)
	}
	stop()
	result := <-done
	r.record("longest read at the switch, ms", timed.longest[duringSwitch].Seconds()*1000)
	r.record("longest read after it, ms", timed.longest[afterSwitch].Seconds()*1000)
	r.record.failures(result)
	if result.Errors > 0 {
		err = errors.Join(err, fmt.Errorf("%d reads failed", result.Errors))
	}
	return err
}

func (r *replaceRun) replace(ctx context.Context, timed *timedReads) error {
	if err := pause(ctx, time.Second); err != nil { // until all readers are running
		return err
	}
	timed.phase.Store(duringSwitch)
	defer timed.phase.Store(afterSwitch)
	began := time.Now()
	err := r.client.ReplaceBucket(ctx, bucketName, nextBucket, kv.ReplaceOptions{KeepAs: r.keepAs})
	r.record("the switch, ms", time.Since(began).Seconds()*1000)
	return err
}

// awaitRate records when the reads have recovered. It watches for at least --recovery, because dropping the old contents
// may slow them later.
func (r *replaceRun) awaitRate(ctx context.Context, seen *benchload.Seen, formerRate float64) error {
	var shares []float64
	defer func() { progress("each second's share of the former rate: %.2f", shares) }()
	for start := time.Now(); time.Since(start) < r.o.recovery+r.o.settle; {
		began, keys := time.Now(), seen.Keys.Load()
		if err := pause(ctx, time.Second); err != nil {
			return err
		}
		shares = append(shares, float64(seen.Keys.Load()-keys)/time.Since(began).Seconds()/formerRate)
		if seconds, ok := recoverySeconds(shares); ok && time.Since(start) >= r.o.recovery {
			r.record(fmt.Sprintf("until reads stay at %v of their rate, s", recoveredShare), float64(seconds))
			return nil
		}
	}
	return fmt.Errorf("reads have not regained %v of their rate within %v", recoveredShare, r.o.recovery+r.o.settle)
}

// recoverySeconds returns the end of the last slow window, and whether a whole window has followed it.
func recoverySeconds(shares []float64) (seconds int, ok bool) {
	for end := rateWindow; end <= len(shares); end++ {
		sum := 0.0
		for _, share := range shares[end-rateWindow : end] {
			sum += share
		}
		if sum < recoveredShare*rateWindow {
			seconds = end
		}
	}
	return seconds, seconds+rateWindow <= len(shares)
}

// The phases of timedReads.
const (
	beforeSwitch = iota
	duringSwitch
	afterSwitch
)

// timedReads finds the longest read in each phase. A read that overlaps the switch counts for the switch.
type timedReads struct {
	benchload.Store
	phase atomic.Int32

	mu      sync.Mutex // guards longest
	longest [afterSwitch + 1]time.Duration
}

// GetMany ignores the end of ctx, so that the end of the measurement fails no read. The client has its own timeout.
func (t *timedReads) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	phase, began := t.phase.Load(), time.Now()
	pairs, err := t.Store.GetMany(context.WithoutCancel(ctx), keys)
	if t.phase.Load() != phase {
		phase = duringSwitch
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.longest[phase] = max(t.longest[phase], time.Since(began))
	return pairs, err
}
