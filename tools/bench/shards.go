package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// settleTime is how long to wait before new nodes count as idle: with 64 shards, their CPU usage
// settles after some 8 s.
const settleTime = 10 * time.Second

// shardOps are measured with shardCallers each.
var shardOps = list{"set-many", "get-many"}

const shardCallers = 16

// shardRun holds the measurements of a cluster in one round.
type shardRun struct {
	idle  float64   // CPU usage of all nodes without calls, in percent of one core
	speed []float64 // keys per second of each of shardOps
}

// runShards measures manykv with each number of shards in turn, starting with another one in
// each round, and prints a table.
func runShards(ctx context.Context, o *options, about *report) error {
	counts, err := shardCounts(o)
	if err != nil {
		return err
	}
	runs := make([][]shardRun, len(counts)) // by number of shards, by round
	for round := range o.rounds {
		for i := range counts {
			at := (round + i) % len(counts)
			one := *o
			one.shards = counts[at]
			r, version, err := measureShards(ctx, &one)
			if err != nil {
				return fmt.Errorf("%d shards: %w", one.shards, err)
			}
			runs[at], about.Versions = append(runs[at], r), []string{version}
		}
	}
	fmt.Printf("%sThree nodes: %v without calls, then %v of each operation by %d callers, batches of %d keys, random values of %d bytes, %d keys; medians of %d.\n\n%s",
		about.heading(), o.idle, o.duration, shardCallers, o.batch, o.value, o.keys, o.rounds, shardTable(counts, runs))
	return nil
}

// shardCounts returns the numbers in --each-shards, or an error if other flags conflict with it.
func shardCounts(o *options) (counts []int, err error) {
	flag.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"stores", "callers", "rows", "shards", "dir", "into"}, f.Name) {
			err = errors.Join(err, fmt.Errorf("--%s cannot be used with --each-shards", f.Name))
		}
	})
	if o.idle < time.Second {
		err = errors.Join(err, fmt.Errorf("--idle %v, want 1s or more", o.idle))
	}
	for _, word := range o.each {
		n, notNumber := strconv.Atoi(word)
		if notNumber != nil || n < 1 {
			err = errors.Join(err, fmt.Errorf("--each-shards %q, want numbers from 1, separated by commas", word))
		}
		counts = append(counts, n)
	}
	return counts, err
}

func measureShards(ctx context.Context, o *options) (r shardRun, version string, err error) {
	err = serve(ctx, o, func(s *running, nodes *processes) error {
		version = s.version
		if r.idle, err = idleCPU(ctx, nodes.all[0].Process.Pid, o.idle); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "%d shards: idle nodes take %.1f %% of a core\n", o.shards, r.idle)
		l := &benchload.Load{Store: s.store, Batch: o.batch, ValueSize: o.value, Keys: o.keys, Callers: shardCallers, Duration: o.duration, Timeout: callTimeout}
		if err := l.Check(kv.Limits{}.WithDefaults()); err != nil {
			return err
		}
		if err := l.Fill(ctx, new(benchload.Seen)); err != nil {
			return fmt.Errorf("fill: %w; %s", err, nodes.logTails())
		}
		for _, op := range shardOps {
			got := l.Measure(ctx, op, new(benchload.Seen))
			if got.Errors > 0 {
				return fmt.Errorf("%s: %d calls failed, the first: %s; %s", op, got.Errors, got.FirstError, nodes.logTails())
			}
			progress("%d shards: %s: %s", o.shards, op, summary(got))
			r.speed = append(r.speed, got.KeysPerSec)
		}
		return context.Cause(ctx)
	})
	return r, version, err
}

// shardTable returns a table of medians, with the cost per key relative to the first number of
// shards in the same round: the machine's speed varies more between rounds.
func shardTable(counts []int, runs [][]shardRun) string {
	var b strings.Builder
	b.WriteString("| shards | idle nodes, of one core |")
	for _, op := range shardOps {
		fmt.Fprintf(&b, " %s keys/s | cost per key |", op)
	}
	fmt.Fprintf(&b, "\n|--:|--:|%s\n", strings.Repeat("--:|--:|", len(shardOps)))
	for at, count := range counts {
		var idle []float64
		for _, r := range runs[at] {
			idle = append(idle, r.idle)
		}
		fmt.Fprintf(&b, "| %d | %.1f %% |", count, median(idle))
		for op := range shardOps {
			var speed, more []float64
			for round, r := range runs[at] {
				speed = append(speed, r.speed[op])
				more = append(more, 100*(runs[0][round].speed[op]/r.speed[op]-1))
			}
			fmt.Fprintf(&b, " %s |", thousands(median(speed)))
			switch {
			case at == 0:
				b.WriteString(" |")
			case len(more) == 1:
				fmt.Fprintf(&b, " %+.0f %% |", more[0])
			default:
				fmt.Fprintf(&b, " %+.0f %% (%+.0f to %+.0f) |", median(more), slices.Min(more), slices.Max(more))
			}
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

// idleCPU returns the CPU usage of idle nodes, in percent of one core. The nodes are the children of
// the process parent.
func idleCPU(ctx context.Context, parent int, during time.Duration) (float64, error) {
	if err := pause(ctx, settleTime); err != nil {
		return 0, err
	}
	before, err := childrenCPU(parent)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := pause(ctx, during); err != nil {
		return 0, err
	}
	after, err := childrenCPU(parent)
	return 100 * (after - before).Seconds() / time.Since(began).Seconds(), err
}

func pause(ctx context.Context, d time.Duration) error {
	if !wait.For(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// childrenCPU returns the CPU time that the children of a process have used so far.
func childrenCPU(parent int) (time.Duration, error) {
	total, found, err := cpuTime(statParent, parent)
	if err == nil && found != nodes {
		err = fmt.Errorf("process %d has %d children, want %d nodes", parent, found, nodes)
	}
	return total, err
}
