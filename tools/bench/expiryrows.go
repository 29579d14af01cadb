package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/tools/bench/mix"
)

// churn compares mix 32 with the same load in which nothing expires.
func (e *expiryRun) churn(ctx context.Context) error {
	shape := e.o.shape(mixShapes["32"], e.o.keys/25)
	var rates [2]float64
	for i, ttl := range []time.Duration{day, shape.TTL} {
		shape.TTL = ttl
		if err := e.withCluster(ctx, func() (err error) {
			g := mix.New(shape, e.bucket)
			if err := e.fillLasting(ctx, g); err != nil {
				return err
			}
			if rates[i], err = e.measureLoad(ctx, fmt.Sprintf("TTL of %s s, ", thousands(ttl.Seconds())), g); err != nil || ttl == day {
				return err
			}
			e.record("short ÷ long TTL", rates[1]/rates[0])
			return e.verifyRemoval(ctx, ttl)
		}); err != nil {
			return err
		}
	}
	return nil
}

const (
	expiryBatch = 1000
	// refileShare is the part of a TTL, at its end, in which expiry rows are filed again (fsm/internal/apply/expiry.go).
	refileShare = 8
)

// chooseTTL returns a TTL that leaves time to load the pairs and to wait for calm before rows are filed again.
// It measures the rate of loading with a tenth of the pairs, in a cluster of its own.
func (e *expiryRun) chooseTTL(ctx context.Context, shape mix.Shape, calm time.Duration) (ttl time.Duration, err error) {
	const share, slowdown = 10, 2 // the full load also pays for flushes and compactions
	shape.Pairs /= share
	err = e.withCluster(ctx, func() error {
		g, start := mix.New(shape, e.bucket), time.Now()
		err := g.ForAll(ctx, "set", expiryBatch, func(int) time.Duration { return day })
		ttl = (time.Since(start)*share*slowdown + quietAfterWrites + calm) * refileShare / (refileShare - 1)
		return err
	})
	return ttl, err
}

// massExpiry has the times at which the phases of a common expiry begin, and at which the last one ends.
type massExpiry struct{ calm, refile, deadline, end time.Time }

// loadForDeadline loads pairs that all expire ttl from now, and waits until the calm phase begins.
func (e *expiryRun) loadForDeadline(ctx context.Context, shape mix.Shape, ttl, calm time.Duration) (m massExpiry, err error) {
	g, start := mix.New(shape, e.bucket), time.Now()
	m.deadline = start.Add(ttl)
	m.refile = m.deadline.Add(-ttl / refileShare)
	progress("%d pairs will expire in %v", g.Pairs, ttl.Round(time.Second))
	loading, cancel := context.WithDeadline(ctx, m.refile.Add(-calm/2))
	defer cancel()
	if err := g.ForAll(loading, "set", expiryBatch, func(int) time.Duration { return time.Until(m.deadline) }); err != nil {
		return m, fmt.Errorf("load the pairs (if time ran out, set --ttl to more than %v): %w", ttl.Round(time.Second), err)
	}
	loaded := time.Now()
	err = pause(ctx, time.Until(m.refile.Add(-calm)))
	m.calm = time.Now()
	e.record("loading, s", loaded.Sub(start).Seconds())
	e.record("pause after loading, s", m.calm.Sub(loaded).Round(time.Second).Seconds())
	return m, err
}

// measureRemoval waits through all phases, and sets m.end.
func (e *expiryRun) measureRemoval(ctx context.Context, m *massExpiry, pairs, writesPerSecond float64) error {
	if err := pause(ctx, time.Until(m.refile)); err != nil {
		return err
	}
	refiling, err := e.cpuSeconds(func() error { return pause(ctx, time.Until(m.deadline)) })
	if err != nil {
		return err
	}
	var removing float64
	if m.end, removing, err = e.awaitRemoval(ctx, writesPerSecond); err != nil {
		return err
	}
	e.record("last eighth of the TTL, s", m.deadline.Sub(m.refile).Seconds())
	e.record("removal, s", m.end.Sub(m.deadline).Seconds())
	e.record("pairs removed per second", pairs/m.end.Sub(m.deadline).Seconds())
	e.record("CPU time per pair in the last eighth, µs", refiling*1e6/pairs)
	e.record("CPU time per pair during removal, µs", removing*1e6/pairs)
	return nil
}

// atOnce measures the latency of another bucket's callers while many pairs expire at the same moment.
func (e *expiryRun) atOnce(ctx context.Context) error {
	const rate = 50 // reads per second, and as many writes; a write has one key, so that it takes one log entry
	shape, calm := e.o.shape(mix.Shape{Value: 16}, e.o.keys), e.o.duration/3
	ttl, err := e.chooseTTL(ctx, shape, calm)
	if err != nil {
		return err
	}
	return e.withCluster(ctx, func() error {
		reads := mix.New(e.o.shape(mix.Shape{Ops: mix.Ops{"get": 1}, Batch: 10, Callers: 1, Every: time.Second / rate, Independent: true}, 1000), e.other)
		writes := mix.New(e.o.shape(mix.Shape{Ops: mix.Ops{"set": 1}, Batch: 1, Callers: 1, Every: time.Second / rate}, reads.Pairs), e.other)
		if err := e.fillLasting(ctx, reads); err != nil {
			return err
		}
		m, err := e.loadForDeadline(ctx, shape, ttl, calm)
		if err != nil {
			return err
		}
		calling, stop := context.WithCancel(ctx)
		var callers sync.WaitGroup
		var read, written []mix.Call
		callers.Go(func() { read = reads.Run(calling) })
		callers.Go(func() { written = writes.Run(calling) })
		err = e.measureRemoval(ctx, &m, float64(shape.Pairs), rate)
		stop()
		callers.Wait()
		if err == nil {
			e.recordPhases("reads", read, m)
			e.recordPhases("writes", written, m)
		}
		return err
	})
}

func (e *expiryRun) recordPhases(name string, calls []mix.Call, m massExpiry) {
	before := mix.Summarize(calls, m.calm, m.refile).P99
	e.record("p99 of "+name+" before, ms", before)
	phase := func(when string, from, to time.Time) {
		p99 := mix.Summarize(calls, from, to).P99
		e.record("p99 of "+name+" "+when+", ms", p99)
		if before > 0 {
			e.record("p99 of "+name+" "+when+" ÷ before", p99/before)
		}
	}
	phase("in the last eighth", m.refile, m.deadline)
	phase("during removal", m.deadline, m.end)
	e.record.failures(mix.Summarize(calls, m.calm, m.end))
}

// cold measures the removal of pairs that don't fit into the node's memory.
func (e *expiryRun) cold(ctx context.Context) error {
	shape, calm := e.o.shape(mix.Shape{}, max(1, e.o.keys/5)), e.o.duration/3
	ttl, err := e.chooseTTL(ctx, shape, calm)
	if err != nil {
		return err
	}
	return e.withCluster(ctx, func() error {
		m, err := e.loadForDeadline(ctx, shape, ttl, 0)
		if err != nil {
			return err
		}
		return e.measureRemoval(ctx, &m, float64(shape.Pairs), 0)
	})
}

// extended rewrites so few pairs that nearly every write extends a TTL.
func (e *expiryRun) extended(ctx context.Context) error {
	return e.withCluster(ctx, func() error {
		g := mix.New(e.o.shape(mix.Shape{TTL: 8 * time.Second, Ops: mix.Ops{"extend": 1}}, e.o.keys/250), e.bucket)
		if _, err := e.measureLoad(ctx, "", g); err != nil {
			return err
		}
		return errors.Join(e.recordSpace(ctx), e.verifyRemoval(ctx, g.TTL))
	})
}

// trickle measures nodes without callers, before and while keys come due in batches.
func (e *expiryRun) trickle(ctx context.Context, batch int) error {
	const rate = 150 // keys per second
	window := e.o.duration / 3
	lead := quietAfterWrites + 2*window
	span := window + (lead+window)/refileShare // rows are filed again until the window ends
	return e.withCluster(ctx, func() error {
		g := mix.New(e.o.shape(mix.Shape{Value: 100}, int(rate*span.Seconds())), e.bucket)
		first := time.Now().Add(lead)
		untilDue := func(pair int) time.Duration { return time.Until(first) + time.Duration(pair)*time.Second/rate }
		if err := g.ForAll(ctx, "set", batch, untilDue); err != nil {
			return err
		}
		var cores [2]float64
		for i, start := range []time.Time{first.Add(-lead/refileShare - window), first} {
			if err := pause(ctx, time.Until(start)); err != nil {
				return err
			}
			used, took, err := cpuOf(e.pids(), func() error { return pause(ctx, window) })
			if err != nil {
				return err
			}
			cores[i] = totalSeconds(used) / took.Seconds()
		}
		e.record("% of a core with no keys due", 100*cores[0])
		e.record("% of a core with keys due", 100*cores[1])
		e.record("with ÷ without", cores[1]/cores[0])
		return e.verifyRemoval(ctx, untilDue(g.Pairs))
	})
}

// deleted measures what is left, --duration after keys with a long TTL were set and deleted.
func (e *expiryRun) deleted(ctx context.Context) error {
	return e.withCluster(ctx, func() error {
		g := mix.New(e.o.shape(mix.Shape{Key: 40, Value: 16, RandomKeys: true}, e.o.keys/10), e.bucket)
		for _, op := range []string{"set", "delete"} {
			if err := g.ForAll(ctx, op, expiryBatch, func(int) time.Duration { return 30 * day }); err != nil {
				return err
			}
		}
		if err := errors.Join(pause(ctx, e.o.duration), e.recordSpace(ctx)); err != nil {
			return err
		}
		b, err := e.client.Bucket(ctx, bucketName)
		if err != nil {
			return err
		}
		left, err := b.Count(ctx, "")
		if left > 0 {
			return fmt.Errorf("%d deleted keys still exist", left)
		}
		return err
	})
}

// rewrites measures the tables that 150 kB/s of short-lived keys cause beside an idle bucket of 30 MB.
func (e *expiryRun) rewrites(ctx context.Context) error {
	tables := []string{"manykv_store_flushed_bytes_total", "manykv_store_compacted_bytes_total"}
	return e.withCluster(ctx, func() error {
		if err := e.fillLasting(ctx, mix.New(mix.Shape{Key: 10, Value: 10_000, Pairs: 3000}, e.other)); err != nil {
			return err
		}
		g := mix.New(mix.Shape{Key: 10, Value: 490, TTL: 7 * time.Second, Ops: mix.Ops{"new": 1}, Batch: 600, Callers: 1, Every: 2 * time.Second}, e.bucket)
		e.record.failures(g.Measure(ctx, e.o.duration*2/3)) // the idle bucket reaches its tables meanwhile
		before, err := e.meanMetric(ctx, tables...)
		if err != nil {
			return err
		}
		r := g.Measure(ctx, 2*e.o.duration)
		e.record.failures(r)
		after, err := e.meanMetric(ctx, tables...)
		if err != nil {
			return err
		}
		e.record("bytes of tables for each byte written", (after-before)/float64(max(1, r.Keys)*int64(g.Key+g.Value)))
		return e.verifyRemoval(ctx, g.TTL)
	})
}
