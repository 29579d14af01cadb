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
	"github.com/manykv/manykv/kv"
)

// settleTime is how long to wait before new nodes count as idle: with 64 shards, their CPU usage
// settles after some 8 s.
const settleTime = 10 * time.Second

// shardOps are measured with shardCallers each.
var shardOps = list{"set-many", "get-many"}

const shardCallers = 16

// shardRow holds the measurements with a number of shards, by round.
type shardRow struct {
	shards int
	idle   []float64            // CPU usage of all nodes without calls, in percent of one core
	speed  map[string][]float64 // keys per second, by operation
}

// runShards measures manykv with each number of shards in turn, and prints a table.
func runShards(ctx context.Context, o *options, about *report) error {
	rows, err := shardRows(o)
	if err != nil {
		return err
	}
	for _, r := range inTurn(o.rounds, rows) {
		one := *o
		one.shards = r.shards
		if err := serve(ctx, &one, about, func(c cluster) error { return r.measure(ctx, o, c) }); err != nil {
			return fmt.Errorf("%d shards: %w", r.shards, err)
		}
	}
	fmt.Printf("%sThree nodes: %v without calls, then %v of each operation by %d callers, batches of %d keys, random values of %d bytes, %d keys; medians of %d.\n\n%s",
		about.heading(), o.idle, o.duration, shardCallers, o.batch, o.value, o.keys, o.rounds, shardTable(rows))
	return nil
}

// shardRows returns a row for each number in --each-shards, or an error if other flags conflict with it.
func shardRows(o *options) (rows []*shardRow, err error) {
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
		rows = append(rows, &shardRow{shards: n, speed: make(map[string][]float64)})
	}
	return rows, err
}

func (r *shardRow) measure(ctx context.Context, o *options, c cluster) error {
	idle, err := c.idleCPU(ctx, o.idle)
	if err != nil {
		return err
	}
	r.idle = append(r.idle, idle)
	fmt.Fprintf(os.Stderr, "%d shards: idle nodes take %.1f %% of a core\n", r.shards, idle)
	l := o.load(c.store, shardCallers)
	if err := l.Check(kv.Limits{}.WithDefaults()); err != nil {
		return err
	}
	if err := l.Fill(ctx, new(benchload.Seen)); err != nil {
		return fmt.Errorf("fill: %w", c.withLogs(err))
	}
	for _, op := range shardOps {
		got, err := measureOp(ctx, l, op)
		if err != nil {
			return fmt.Errorf("%s: %w", op, c.withLogs(err))
		}
		progress("%d shards: %s: %s", r.shards, op, summary(got))
		r.speed[op] = append(r.speed[op], got.KeysPerSec)
	}
	return nil
}

// shardTable returns a table of medians, with the cost per key relative to the first number of
// shards in the same round: the machine's speed varies more between rounds.
func shardTable(rows []*shardRow) string {
	var b strings.Builder
	b.WriteString("| shards | idle nodes, of one core |")
	for _, op := range shardOps {
		fmt.Fprintf(&b, " %s keys/s | cost per key |", op)
	}
	fmt.Fprintf(&b, "\n|--:|--:|%s\n", strings.Repeat("--:|--:|", len(shardOps)))
	for at, r := range rows {
		fmt.Fprintf(&b, "| %d | %.1f %% |", r.shards, median(r.idle))
		for _, op := range shardOps {
			var more []float64
			for round, speed := range r.speed[op] {
				more = append(more, 100*(rows[0].speed[op][round]/speed-1))
			}
			fmt.Fprintf(&b, " %s |", thousands(median(r.speed[op])))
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

// idleCPU returns the CPU usage of idle nodes, in percent of one core.
func (c cluster) idleCPU(ctx context.Context, during time.Duration) (float64, error) {
	if err := pause(ctx, settleTime); err != nil {
		return 0, err
	}
	var began time.Time
	cpu, err := c.cpuDuring(func() error {
		began = time.Now()
		return pause(ctx, during)
	})
	return 100 * cpu.Seconds() / time.Since(began).Seconds(), err
}
