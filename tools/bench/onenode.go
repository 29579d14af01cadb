package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/benchload"
)

const (
	// oneNodeCallers is the number of callers in all rows with one node, except for reads from disk.
	oneNodeCallers = 16
	// evictEvery is how often reads from disk drop the tables from the page cache.
	evictEvery = 100 * time.Millisecond
)

// oneNode compares single nodes. All stores run at the same time, so that reads can alternate
// between them, but only one is under load.
type oneNode struct {
	o      *options
	report *report
	prefix string // text that begins the label of every row
	all    []*subject
	warm   float64 // keys per second of manykv's get-many with warm caches
}

// compareOneNode adds the rows of the part one, or of the part large-values, to the report.
func compareOneNode(ctx context.Context, o options, r *report, largeValues bool) (err error) {
	o.withMemory(defaultMemory)
	c := &oneNode{o: &o, report: r}
	steps := []struct {
		rows       list // the rows that need the step
		run        func(context.Context) error
		largeValue bool // set if the part large-values has the step too
	}{
		{list{"get-many", "restart", "memory"}, c.getMany, true},
		{list{"memory"}, c.resident("resident memory ÷ bytes of keys and values", 3), false},
		{list{"restart", "memory"}, c.restart, false},
		{list{"memory"}, c.cacheSize, false},
		{list{"small-cache", "disk"}, c.smallCaches, false},
		{list{"half"}, c.writes("half", "half `get-many`, half `set-many`"), true},
		{list{"set-many"}, c.writes("set-many", "`set-many` over existing keys"), true},
		{list{"delete-many"}, c.writes("delete-many", "`delete-many`"), false},
	}
	var todo []func(context.Context) error
	for _, step := range steps {
		if slices.ContainsFunc(step.rows, o.rows.has) && (step.largeValue || !largeValues) {
			todo = append(todo, step.run)
		}
	}
	if len(todo) == 0 && !o.rows.has("written") {
		return nil
	}
	r.note(o.memoryNote())
	if largeValues {
		c.prefix = "6 KiB: "
		r.note(fmt.Sprintf("Rows marked 6 KiB have %s values of that size, and writes of %v.", thousands(float64(o.keys)), o.writeDuration))
	}
	defer func() {
		for _, s := range c.all {
			err = errors.Join(err, s.remove())
		}
	}()
	for _, step := range slices.Insert(todo, 0, c.load) {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// record prints a result and adds it to the report.
func (c *oneNode) record(label string, s *subject, value float64) {
	progress("%-7s %s%s: %s", s.name, c.prefix, label, number(value))
	c.report.setFigure(c.prefix+label, s.name, value)
}

// load starts and fills the stores.
func (c *oneNode) load(ctx context.Context) error {
	candidates := []string{"manykv", "kvrocks"}
	if given("stores") { // by default, Valkey is compared only with three nodes, so that there is one ratio to it
		candidates = append(candidates, "valkey")
	}
	for _, name := range c.o.available(c.report, candidates...) {
		s, err := openSubject(ctx, c.o, name, 1)
		if err != nil {
			return err
		}
		c.all = append(c.all, s)
		c.report.addVersion(s.version)
		before, err := s.bytes("io", "write_bytes")
		if err != nil {
			return err
		}
		if err := s.fill(ctx); err != nil {
			return err
		}
		after, err := s.bytes("io", "write_bytes")
		if err != nil {
			return err
		}
		c.record("bytes written for each byte loaded", s, (after-before)/s.dataBytes())
	}
	return nil
}

// alternate measures the stores in turn, beginning each round with another one, and records the medians.
func (c *oneNode) alternate(label string, stores []*subject, measure func(*subject) (benchload.Result, error)) error {
	speeds := make(map[*subject][]float64)
	for round, s := range inTurn(c.o.rounds, stores) {
		r, err := measure(s)
		if err != nil {
			return err
		}
		progress("%-7s   round %d: %s", s.name, round+1, summary(r))
		speeds[s] = append(speeds[s], r.KeysPerSec)
	}
	for _, s := range stores {
		c.record(label+", keys/s", s, median(speeds[s]))
	}
	return nil
}

// warmReads warms the stores up and measures get-many.
func (c *oneNode) warmReads(ctx context.Context, label string, stores []*subject) error {
	for _, s := range stores {
		if err := s.warmUp(ctx, oneNodeCallers); err != nil {
			return err
		}
	}
	return c.alternate(label, stores, func(s *subject) (benchload.Result, error) {
		return s.measure(ctx, "get-many", oneNodeCallers, c.o.duration)
	})
}

func (c *oneNode) getMany(ctx context.Context) error {
	if err := c.warmReads(ctx, "`get-many`", c.all); err != nil || len(c.all) == 0 {
		return err
	}
	c.warm = c.report.Figures[len(c.report.Figures)-1].Values["manykv"]
	return nil
}

// restart measures how quickly manykv's reads recover. The time counts from the start of the process.
func (c *oneNode) restart(ctx context.Context) error {
	if !c.o.stores.has("manykv") {
		return nil
	}
	s := c.all[0]
	started, err := s.restart(ctx)
	if err != nil {
		return err
	}
	r, err := s.measureRecovery(ctx, oneNodeCallers, started)
	if err != nil {
		return err
	}
	c.record(fmt.Sprintf("`get-many` %s after a restart, keys/s", c.o.recoveryWindow()), s, r.KeysPerSec)
	c.record("the same ÷ `get-many` before the restart", s, r.KeysPerSec/c.warm)
	return s.awaitIdle(ctx)
}

// resident returns the step that records the resident memory of the first stores.
func (c *oneNode) resident(label string, stores int) func(context.Context) error {
	return func(context.Context) error {
		for _, s := range c.all[:min(stores, len(c.all))] {
			bytes, err := s.bytes("status", "VmRSS")
			if err != nil {
				return err
			}
			c.record(label, s, bytes/s.dataBytes())
		}
		return nil
	}
}

// cacheSize records what manykv needs for its data once loading is over: in all, and in its value cache.
func (c *oneNode) cacheSize(ctx context.Context) error {
	if !c.o.stores.has("manykv") {
		return nil
	}
	s := c.all[0]
	bytes, err := metric(ctx, s.http[0], "manykv_value_cache_bytes")
	pairs, unread := metric(ctx, s.http[0], "manykv_value_cache_pairs")
	if err := errors.Join(err, unread, c.resident("resident memory ÷ bytes of keys and values, after the restart", 1)(ctx)); err != nil || pairs == 0 {
		return err
	}
	c.record("value cache ÷ bytes of its keys and values", s, bytes/(pairs*s.dataBytes()/float64(c.o.keys)))
	return nil
}

// smallCaches measures the stores that read from files with 128 MiB of cache.
func (c *oneNode) smallCaches(ctx context.Context) error {
	stores := slices.DeleteFunc(slices.Clone(c.all), func(s *subject) bool { return !s.onDisk() })
	for _, s := range stores {
		if err := s.resize(ctx, true); err != nil {
			return err
		}
	}
	if c.o.rows.has("small-cache") {
		if err := c.warmReads(ctx, "`get-many`, 128 MiB of cache, files in the page cache", stores); err != nil {
			return err
		}
	}
	if c.o.rows.has("disk") {
		return c.disk(ctx, stores)
	}
	return nil
}

// resize restarts a store with small or with default caches.
func (s *subject) resize(ctx context.Context, small bool) error {
	s.smallCaches = small
	if _, err := s.restart(ctx); err != nil {
		return err
	}
	return s.awaitIdle(ctx)
}

func (c *oneNode) disk(ctx context.Context, stores []*subject) error {
	if !c.o.rows.has("small-cache") { // which has loaded the tables' indexes
		for _, s := range stores {
			if err := s.warmUp(ctx, oneNodeCallers); err != nil {
				return err
			}
		}
	}
	counters := []struct{ name, label string }{
		{"rchar", "bytes that the store reads for each key"},
		{"read_bytes", "bytes that the disk delivers for each key, in whole pages"},
	}
	perKey := make(map[*subject][][]float64) // by counter and round
	err := c.alternate("`get-many` from disk, one caller", stores, func(s *subject) (r benchload.Result, err error) {
		read := make([]float64, len(counters))
		count := func(sign float64) {
			for i, counter := range counters {
				bytes, unread := s.bytes("io", counter.name)
				read[i], err = read[i]+sign*bytes, errors.Join(err, unread)
			}
		}
		count(-1)
		r, failed := s.measureFromDisk(ctx)
		count(+1)
		if perKey[s] == nil {
			perKey[s] = make([][]float64, len(counters))
		}
		for i := range counters {
			perKey[s][i] = append(perKey[s][i], read[i]/float64(r.Keys))
		}
		return r, errors.Join(err, failed)
	})
	if err != nil {
		return err
	}
	for i, counter := range counters {
		for _, s := range stores {
			c.record(counter.label, s, median(perKey[s][i]))
		}
	}
	return nil
}

// measureFromDisk measures get-many by one caller while the tables are evicted from the page cache
// again and again.
func (s *subject) measureFromDisk(ctx context.Context) (r benchload.Result, err error) {
	if err := eachTable(s.dir, func(f *os.File) error { return errors.Join(f.Sync(), evictFile(f)) }); err != nil { // dirty pages would stay
		return r, err
	}
	measuring, cancel := context.WithCancel(ctx)
	var evictions errgroup.Group
	evictions.Go(func() (err error) {
		for err == nil && pause(measuring, evictEvery) == nil {
			err = eachTable(s.dir, evictFile)
		}
		return err
	})
	r, err = s.measure(ctx, "get-many", 1, s.o.duration)
	cancel()
	return r, errors.Join(err, evictions.Wait())
}

// writes returns the step that measures an operation that writes, one store after the other.
func (c *oneNode) writes(op, label string) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, s := range c.all {
			if s.smallCaches {
				if err := s.resize(ctx, false); err != nil {
					return err
				}
			}
			if op == "half" {
				if err := s.warmUp(ctx, oneNodeCallers); err != nil {
					return err
				}
			}
			r, err := s.measureWrites(ctx, op, oneNodeCallers)
			if err != nil {
				return err
			}
			c.record(label+", keys/s", s, r.KeysPerSec)
		}
		return nil
	}
}
