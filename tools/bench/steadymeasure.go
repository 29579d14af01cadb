package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
)

// Beside the service, a store is calm in a second in which no call fails, and in which each node uses less than
// calmCores more than without an event, and writes less than calmBytes. Without the service, it must be quiet.
const calmCores, calmBytes = 0.25, 20e6

// counters has what a store has done so far. Traffic and the cache are those of its first node.
type counters struct {
	diskTraffic
	at                       time.Time
	pid                      int
	cpu                      time.Duration
	hits, misses, cacheBytes float64
}

// usage returns the counters that need no request to the store.
func (r *steadyRun) usage() (c counters, err error) {
	for _, node := range r.all {
		if err := node.Deaths(); err != nil {
			return c, err
		}
	}
	c.at, c.pid = time.Now(), r.all[0].Pid()
	if c.cpu, err = cpuTime(r.pids()); err != nil {
		return c, err
	}
	c.diskTraffic, err = r.traffic()
	return c, err
}

// traffic returns that of the first volume. On the local disk, it has the bytes of all nodes, and no requests.
func (r *steadyRun) traffic() (t diskTraffic, err error) {
	if r.volumes != nil {
		return r.volumes[0].traffic()
	}
	if t.bytesRead, err = r.bytes("io", "read_bytes"); err != nil {
		return t, err
	}
	t.bytesWritten, err = r.bytes("io", "write_bytes")
	return t, err
}

func (r *steadyRun) counters(ctx context.Context) (counters, error) {
	c, err := r.usage()
	if r.store == valkey {
		return c, err
	}
	for name, value := range map[string]*float64{"hits_total": &c.hits, "misses_total": &c.misses, "bytes": &c.cacheBytes} {
		if err == nil {
			*value, err = metric(ctx, r.http[0], "manykv_value_cache_"+name)
		}
	}
	return c, err
}

func (c counters) coresSince(before counters) float64 {
	return (c.cpu - before.cpu).Seconds() / c.at.Sub(before.at).Seconds()
}

// counters records what a store has done in a period.
func (record recorder) counters(before, after counters) {
	if after.pid == before.pid {
		record("servers' cores", after.coresSince(before))
	} else {
		before.hits, before.misses = 0, 0 // a restart resets them
		if after.requests == 0 {
			before.diskTraffic = diskTraffic{}
		}
	}
	if hits, misses := after.hits-before.hits, after.misses-before.misses; hits+misses > 0 {
		record("cache hits, %", 100*hits/(hits+misses))
		record("cache, MiB", after.cacheBytes/(1<<20))
	}
	seconds := after.at.Sub(before.at).Seconds()
	record("disk reads, MiB/s", (after.bytesRead-before.bytesRead)/(1<<20)/seconds)
	record("disk writes, MiB/s", (after.bytesWritten-before.bytesWritten)/(1<<20)/seconds)
	if after.requests > 0 {
		record("disk requests/s", (after.requests-before.requests)/seconds)
	}
}

// observe records what the service and the store do while work runs. It returns the calls and the servers' cores.
func (r *steadyRun) observe(ctx context.Context, record recorder, work func() error) (serviceCalls, float64, error) {
	before, err := r.counters(ctx)
	if err != nil {
		return nil, 0, err
	}
	if err := work(); err != nil {
		return nil, 0, err
	}
	after, err := r.counters(ctx)
	if err != nil {
		return nil, 0, err
	}
	calls, err := r.service.between(ctx, before.at, after.at)
	if err != nil {
		return nil, 0, err
	}
	record.calls(calls, r.quiet)
	record.counters(before, after)
	return calls, after.coresSince(before), nil
}

// startQuietService starts the service, and measures it without an event.
func (r *steadyRun) startQuietService(ctx context.Context, j *serviceJob, name string) (err error) {
	if r.service, err = startService(ctx, r.o.steady.urgent(), j); err != nil {
		return err
	}
	if err := pause(ctx, r.o.warmUp); err != nil {
		return err
	}
	r.quiet, r.quietCores, err = r.observe(ctx, r.tally.recorder(name, r.store), func() error { return pause(ctx, r.o.steady.quiet) })
	return err
}

// watch measures the service during an event, and returns its calls.
func (r *steadyRun) watch(ctx context.Context, name string, event func(recorder) error) (serviceCalls, error) {
	progress("%-13s %s begins", r.store, name)
	record := r.tally.recorder(name, r.store)
	var profile errgroup.Group
	profile.Go(func() error { return r.profile(ctx, name) })
	calls, _, err := r.observe(ctx, record, func() error { return event(record) })
	return calls, errors.Join(err, profile.Wait())
}

// measure measures the service during an event and its aftermath.
func (r *steadyRun) measure(ctx context.Context, name string, event func(recorder) error) error {
	_, err := r.watch(ctx, name, func(record recorder) error {
		began := time.Now()
		if err := event(record); err != nil {
			return err
		}
		record("the event, s", time.Since(began).Seconds())
		return r.awaitCalm(ctx, record)
	})
	return err
}

// recordEarlyFailures records how many of the service's calls failed while a row prepared its measurement.
func (r *steadyRun) recordEarlyFailures(ctx context.Context, name string, from, to time.Time) error {
	calls, err := r.service.between(ctx, from, to)
	if err == nil {
		r.tally.recorder(name, r.store)(earlyFailedLabel, float64(len(calls.failures())))
	}
	return err
}

// profile writes CPU profiles of the beginning of an event, if --profiles asks for them.
func (r *steadyRun) profile(ctx context.Context, name string) error {
	dir := r.o.growth.profiles
	if dir == "" || name == "restart" || name == rollingRow {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return r.profileNodes(ctx, filepath.Join(dir, fmt.Sprintf("steady-%s-%s", r.store, name)), r.o.duration/2)
}

// awaitCalm waits until the store has been calm for quietAfterWrites. It gives up after --settle, and records that.
func (r *steadyRun) awaitCalm(ctx context.Context, record recorder) error {
	began := time.Now()
	for calmSince := began; time.Since(calmSince) < quietAfterWrites; {
		if time.Since(began) >= r.o.settle {
			record("not calm after, s", time.Since(began).Seconds())
			return nil
		}
		calm, err := r.staysCalm(ctx)
		if err != nil {
			return err
		}
		if !calm {
			calmSince = time.Now()
		}
	}
	return nil
}

// staysCalm watches the store for quietTime.
func (r *steadyRun) staysCalm(ctx context.Context) (bool, error) {
	before, err := r.usage()
	if err != nil {
		return false, err
	}
	if err := pause(ctx, quietTime); err != nil {
		return false, err
	}
	after, err := r.usage()
	if err != nil {
		return false, err
	}
	cores, written := (after.coresSince(before)-r.quietCores)/float64(len(r.all)), after.bytesWritten-before.bytesWritten
	if r.service == nil {
		return cores < quietCPU.Seconds() && written < quietBytes, nil
	}
	calls, err := r.service.between(ctx, before.at, after.at)
	// Without a quiet period, the service's own use of the processors is unknown.
	return (r.quiet == nil || cores < calmCores) && written < calmBytes && len(calls.failures()) == 0, err
}
