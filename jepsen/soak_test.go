//go:build linux

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

const (
	soakJournal = 8 << 20
	soakSample  = 10 * time.Second
	soakRestart = 30 * time.Second // between restarts, of which half are kills
	// soakGrowth is the allowed ratio of the median in the last third of a series to that in
	// the middle third. Compactions and garbage collection cause fluctuations. Steady growth from 0 has a ratio of 1.67.
	soakGrowth = 1.25
	// minSoakSamples gives each third of a series three samples.
	minSoakSamples = 9
)

type soak struct {
	t     *testing.T
	h     *harness
	calls atomic.Int64 // those that have succeeded

	truncations int // the samples in which a log began later than before; only the sampling goroutine

	mu     sync.Mutex // guards series
	series map[string][]float64
}

// TestSoak runs mixed load on a constant live set, with restarts and small journals, for the time of -soak. It fails
// if a node's use of resources, the log entries for each call or the bytes that a start reads keep growing.
func TestSoak(t *testing.T) {
	if *soakTime == 0 {
		t.Skip("takes long: make soak, or -args -soak 45m")
	}
	s := &soak{t: t, series: make(map[string][]float64)}
	s.h = startNodesWith(t, func(cfg *cluster.Config) { cfg.JournalBytes = soakJournal })
	ctx, cancel := context.WithTimeout(t.Context(), *soakTime)
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	for i := range soakCallers {
		all.Go(func() error { return s.load(ctx, i) })
	}
	for _, task := range []func(context.Context) error{s.churn, s.restart, s.sample} {
		all.Go(func() error { return task(ctx) })
	}
	testkit.Must(t, all.Wait())
	t.Logf("%d calls in %v, and at least %d truncations of the journal", s.calls.Load(), *soakTime, s.truncations)
	if s.truncations < minSoakSamples {
		t.Errorf("want at least %d truncations", minSoakSamples)
	}
	asking := s.h.client(false)
	s.h.awaitWhole(asking)
	s.h.sameHashes(asking)
	for _, name := range slices.Sorted(maps.Keys(s.series)) {
		s.judge(name, s.series[name])
	}
}

func (s *soak) record(name string, value float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.series[name] = append(s.series[name], value)
}

// restart kills or stops one node after another, and starts it again. It spares the first node, because
// restarts would hide a leak of memory.
func (s *soak) restart(ctx context.Context) (err error) {
	c, nodes, restarts := s.h.client(false), s.h.nodes[1:], 0
	for range wait.Every(ctx, soakRestart) {
		p := nodes[restarts%len(nodes)]
		if restarts/len(nodes)%2 == 0 {
			err = testbed.Kill(p.Process)
		} else {
			err = p.Stop(2 * closeTime)
		}
		if err := errors.Join(err, p.Start()); err != nil {
			return err
		}
		if err := s.measureStart(c, p); err != nil {
			return fmt.Errorf("after a restart of %s: %w", p.Name, err)
		}
		restarts++
	}
	return nil
}

// measureStart records how much a new process reads until it has caught up.
func (s *soak) measureStart(c *client.Client, p *testbed.Node) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	defer cancel()
	if err := awaitCatchUp(ctx, c, p.Name); err != nil {
		return err
	}
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.Pid()))
	if err != nil {
		return err
	}
	var read int64
	if _, err := fmt.Sscanf(string(counters), "rchar: %d", &read); err != nil {
		return err
	}
	s.record("MiB read at a start", mib(read))
	return nil
}

// awaitCatchUp waits until a node has applied what was committed when it first answered. Under load, there may be no
// moment at which all nodes have applied everything, which testbed.AwaitWhole needs.
func awaitCatchUp(ctx context.Context, c *client.Client, name string) error {
	var target map[uint32]uint64
	for range wait.Every(ctx, 100*time.Millisecond) {
		nodes, err := c.Status(ctx)
		i := slices.IndexFunc(nodes, func(n client.Status) bool { return string(n.Node) == name && n.Status != nil })
		if err != nil || i < 0 {
			continue
		}
		if len(target) == 0 {
			target = testbed.Committed(nodes)
		}
		current := 0
		for _, shard := range nodes[i].Status.Shards {
			if shard.Leader != "" && shard.Applied >= target[uint32(shard.Shard)] {
				current++
			}
		}
		if current >= max(len(target), 1) {
			return nil
		}
	}
	return fmt.Errorf("it has not applied the entries %v: %w", target, ctx.Err())
}

// logProgress is how far the logs and the callers have come.
type logProgress struct {
	first, committed uint64 // indexes, summed over all shards
	calls            int64
}

// sample collects the nodes' figures.
func (s *soak) sample(ctx context.Context) error {
	c := s.h.client(false)
	var before logProgress
	for range wait.Every(ctx, soakSample) {
		nodes, err := c.Status(ctx)
		if err != nil {
			continue // ctx ended: errors of nodes are in their status
		}
		for _, n := range nodes {
			if n.Status == nil {
				continue
			}
			name := string(n.Node)
			s.record(name+": journal, MiB", mib(n.Status.JournalBytes))
			s.record(name+": store, MiB", mib(n.Status.StoreBytes))
			s.record(name+": memory, MiB", mib(n.Status.MemoryBytes))
			s.record(name+": goroutines", float64(n.Status.Goroutines))
			s.record(name+": open files", float64(n.Status.OpenFiles))
			if name == s.h.nodes[0].Name {
				before = s.sampleLogs(n, before)
			}
		}
	}
	return nil
}

func (s *soak) sampleLogs(n client.Status, before logProgress) logProgress {
	now := logProgress{calls: s.calls.Load()}
	for _, shard := range n.Status.Shards {
		now.first += shard.FirstLog
		now.committed += shard.Commit
	}
	if before.first > 0 && now.first > before.first {
		s.truncations++
	}
	s.record("log entries for 100 calls", 100*float64(now.committed-before.committed)/float64(max(now.calls-before.calls, 1)))
	return now
}

func mib[T int64 | uint64](n T) float64 { return float64(n) / (1 << 20) }

// judge checks that the last third of a series is no higher than the middle one.
func (s *soak) judge(name string, series []float64) {
	if len(series) < minSoakSamples {
		s.t.Errorf("%s: %d samples, want at least %d: the run was too short", name, len(series), minSoakSamples)
		return
	}
	third := len(series) / 3
	first, middle, last := median(series[:third]), median(series[third:2*third]), median(series[2*third:])
	s.t.Logf("%-26s medians of the thirds: %6.0f %6.0f %6.0f", name, first, middle, last)
	if last > soakGrowth*middle+1 {
		s.t.Errorf("%s grew from %.0f to %.0f; all samples: %.0f", name, middle, last, series)
	}
}

func median(series []float64) float64 { return slices.Sorted(slices.Values(series))[len(series)/2] }
