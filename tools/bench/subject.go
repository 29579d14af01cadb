package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

const (
	// keySize is the size of every key in a comparison: "bench/" and eight digits.
	keySize = 14
	// fillCallers is the number of callers that fill a store. Many callers share syncs, which saves time.
	fillCallers = 64
	// growBytes is the size of the batches with which a store grows.
	growBytes = 512 << 10
)

// subject is a store under measurement, with its client and its data set.
type subject struct {
	*deployment
	*running // nil while the store is stopped

	o           *options
	name        string // the store, with a suffix such as "-4GiB" if there are several of it
	count       int    // number of nodes
	smallCaches bool   // set to start the store with 128 MiB of cache
	load        *benchload.Load
}

// openSubject starts a store in a temporary directory.
func openSubject(ctx context.Context, o *options, name string, count int) (s *subject, err error) {
	s = &subject{o: o, name: name, count: count, load: o.load(nil, 1)}
	s.load.KeySize, s.load.DeleteOnce = keySize, true
	if err := s.load.Check(kv.Limits{}.WithDefaults()); err != nil {
		return nil, err
	}
	if s.deployment, err = newDeployment(o, name); err != nil {
		return nil, err
	}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.remove())
	}
	return s, nil
}

// openEmpty starts a store that gets its keys from grow.
func openEmpty(ctx context.Context, o *options, name string, count int) (*subject, error) {
	s, err := openSubject(ctx, o, name, count)
	if err == nil {
		s.load.Keys = 0
	}
	return s, err
}

// start starts the store and waits until it serves requests.
func (s *subject) start(ctx context.Context) (err error) {
	switch store, _, _ := strings.Cut(s.name, "-"); store {
	case "manykv":
		s.running, err = s.startManykv(ctx)
	case "kvrocks":
		s.running, err = startKvrocks(ctx, s.processes, s.o, s.smallCaches)
	case "etcd":
		s.running, err = startEtcd(ctx, s.processes, s.o)
	default:
		s.running, err = startRedis(ctx, s.processes, s.program, s.count)
	}
	if err != nil {
		return s.failed("start", err)
	}
	s.load.Store = s.store
	return nil
}

// startManykv founds a cluster, or starts its stopped nodes again, and connects to it.
func (s *subject) startManykv(ctx context.Context) (r *running, err error) {
	if s.bed == nil {
		err = s.found(ctx, s.o, s.count)
	}
	var env []string
	if s.smallCaches { // without writes, the block cache also gets the 64 MiB of the memtables
		env = []string{"MANYKV_CACHE_BYTES=48MiB", "MANYKV_VALUE_CACHE_BYTES=16MiB"}
	}
	for len(s.all) < s.count && err == nil {
		err = s.startNode(env...)
	}
	for i := 0; i < s.count && err == nil; i++ {
		err = s.await(ctx, func(ctx context.Context) error { return s.ready(ctx, i) })
	}
	if err != nil {
		return nil, err
	}
	progress("manykv  has processes %v, with metrics and profiles at %v", s.pids(), s.http)
	err = s.await(ctx, func(ctx context.Context) error {
		c, bucket, err := s.openBucket(ctx, callTimeout)
		if err == nil {
			r = &running{store: bucket, version: s.programVersion(ctx), close: c.Close}
		}
		return err
	})
	return r, err
}

// shutDown closes the client and stops the store.
func (s *subject) shutDown() (err error) {
	if s.running != nil {
		err, s.running = s.close(), nil
	}
	if err = errors.Join(err, s.stop()); err != nil {
		return s.failed("stop", err)
	}
	return nil
}

// restart stops the store and starts it again. It returns when that start began.
func (s *subject) restart(ctx context.Context) (started time.Time, err error) {
	if err := s.shutDown(); err != nil {
		return started, err
	}
	started = time.Now()
	return started, s.start(ctx)
}

// remove stops the store and deletes its directory.
func (s *subject) remove() error {
	err := s.shutDown()
	return errors.Join(err, s.deployment.remove())
}

func (s *subject) failed(what string, err error) error {
	return fmt.Errorf("%s: %s: %w; %s", s.name, what, err, s.logTails())
}

// dataBytes returns the size of all keys and values.
func (s *subject) dataBytes() float64 { return float64(s.load.Keys) * float64(keySize+s.o.value) }

// onDisk reports whether the store reads its data from files, and not only from memory.
func (s *subject) onDisk() bool { return s.name != "valkey" && s.name != "redis" }

// fill loads the data set, and lets the store settle.
func (s *subject) fill(ctx context.Context) error {
	start := time.Now()
	s.load.Callers = fillCallers
	if err := s.load.Fill(ctx, new(benchload.Seen)); err != nil {
		return s.failed("fill", err)
	}
	progress("%-7s loaded %d pairs of %d bytes: %.0f keys/s", s.name, s.o.keys, s.o.value, float64(s.o.keys)/time.Since(start).Seconds())
	return s.awaitIdle(ctx)
}

// growBatch returns the number of keys in a batch of growBytes.
func (o *options) growBatch() int {
	return min(1+growBytes/(keySize+o.value), kv.Limits{}.WithDefaults().BatchKeys)
}

// grow loads new keys in large batches until the store has this many, and lets it settle.
func (s *subject) grow(ctx context.Context, keys int) error {
	s.load.Callers = oneNodeCallers
	s.load.Batch = s.o.growBatch()
	start, added := time.Now(), float64(keys-s.load.Keys)
	if err := s.load.Grow(ctx, keys); err != nil {
		return s.failed("load", err)
	}
	s.load.Batch = s.o.batch
	loaded := time.Now()
	if err := s.awaitIdle(ctx); err != nil {
		return err
	}
	progress("%-7s loaded %s pairs in %.1f s, then had %.0f s of background work",
		s.name, thousands(added), loaded.Sub(start).Seconds(), max(0, time.Since(loaded)-quietAfterWrites).Seconds())
	return nil
}

// measure measures one operation. Any failed call is an error.
func (s *subject) measure(ctx context.Context, op string, callers int, d time.Duration) (benchload.Result, error) {
	s.load.Callers, s.load.Duration = callers, d
	r, err := measureOp(ctx, s.load, op)
	if err != nil && ctx.Err() == nil {
		err = s.failed(op, err)
	}
	return r, err
}

// warmUp reads the store's tables into the page cache, reads keys to fill its own caches, and lets it settle.
func (s *subject) warmUp(ctx context.Context, callers int) error {
	return s.warmUpFor(ctx, callers, s.o.warmUp)
}

func (s *subject) warmUpFor(ctx context.Context, callers int, d time.Duration) error {
	if !s.onDisk() {
		d = min(d, time.Second) // only to open connections
	}
	if err := eachTable(s.dir, cacheFile); err != nil {
		return err
	}
	if _, err := s.measure(ctx, "get-many", callers, d); err != nil {
		return err
	}
	return s.awaitQuiet(ctx, quietTime)
}

// measureWrites measures an operation that writes, and lets the store settle. After delete-many,
// restore must be called before the data set is used again.
func (s *subject) measureWrites(ctx context.Context, op string, callers int) (benchload.Result, error) {
	d := s.o.writeDuration
	switch {
	case op == "set":
		d = s.o.duration // too few bytes to cause compactions
	case op == "delete-many" || !s.onDisk():
		d /= 3 // deletions are small, and a store in memory has no compactions to wait for
	}
	r, err := s.measure(ctx, op, callers, d)
	if err != nil {
		return r, err
	}
	return r, s.awaitIdle(ctx)
}

// restore writes the keys that delete-many has deleted.
func (s *subject) restore(ctx context.Context) error {
	s.load.Callers = fillCallers
	if err := s.load.Restore(ctx, new(benchload.Seen)); err != nil {
		return s.failed("restore deleted keys", err)
	}
	return s.awaitIdle(ctx)
}

// measureRecovery reads without a pause until --recovery has passed since an event, and returns the
// result of the last third of that time.
func (s *subject) measureRecovery(ctx context.Context, callers int, event time.Time) (benchload.Result, error) {
	window := s.o.recovery / 3
	lead := s.o.recovery - window - time.Since(event)
	if lead < 0 {
		return benchload.Result{}, fmt.Errorf("%s took %v to serve again, want less than two thirds of --recovery %v", s.name, time.Since(event), s.o.recovery)
	}
	if _, err := s.measure(ctx, "get-many", callers, lead); err != nil {
		return benchload.Result{}, err
	}
	return s.measure(ctx, "get-many", callers, window)
}

// recoveryWindow describes the time that measureRecovery measures.
func (o *options) recoveryWindow() string {
	return fmt.Sprintf("%.3g to %.3g s", (o.recovery - o.recovery/3).Seconds(), o.recovery.Seconds())
}
