package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

// --backups measures how much a backup slows down reads: get-many without a backup, with one, and without
// again, for recently written keys and for all keys.

const (
	backupCallers = 16
	// moreKeys is the ratio of all keys to recently written ones. Those are in the nodes' write buffers; all keys
	// are more than write buffers and caches hold.
	moreKeys = 10
	// Warm-up reads the cluster until the speed improves by less than the factor steady, at most maxWarmUps
	// times: caches fill up, and compactions end.
	steady     = 1.05
	maxWarmUps = 10
)

// backupRow holds the measurements of a row, by round.
type backupRow struct {
	keys    int
	rate    string
	without []float64 // keys per second: the mean of before and after
	with    []float64
	read    []float64 // MB per second, by the backup
	cpu     []float64 // CPU time of all nodes per key, as the ratio of with and without a backup
}

func runBackups(ctx context.Context, o *options, about *report) error {
	var rows []*backupRow
	for _, keys := range []int{o.keys, moreKeys * o.keys} {
		for _, rate := range o.backups {
			rows = append(rows, &backupRow{keys: keys, rate: rate})
		}
	}
	err := serve(ctx, o, about, func(c cluster) error { return c.withLogs(backupBench{c, o}.measure(ctx, rows)) })
	if err != nil {
		return err
	}
	fmt.Printf("%sget-many by %d callers for %v, batches of %d keys, random values of %d bytes, %s keys; medians of %d.\n\n%s",
		about.heading(), backupCallers, o.duration, o.batch, o.value, thousands(float64(moreKeys*o.keys)), o.rounds, backupTable(rows))
	return nil
}

type backupBench struct {
	cluster
	o *options
}

func (b backupBench) load(keys int) *benchload.Load {
	l := b.o.load(b.store, backupCallers)
	l.Keys = keys
	return l
}

func (b backupBench) measure(ctx context.Context, rows []*backupRow) error {
	all := b.load(moreKeys * b.o.keys)
	if err := all.Check(kv.Limits{}.WithDefaults()); err != nil {
		return err
	}
	if err := all.Fill(ctx, new(benchload.Seen)); err != nil {
		return err
	}
	for _, r := range inTurn(b.o.rounds, rows) {
		if err := b.row(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

func (b backupBench) row(ctx context.Context, r *backupRow) error {
	for range 2 { // once may leave older keys in the write buffers, too, which are then flushed
		if err := b.load(b.o.keys).Fill(ctx, new(benchload.Seen)); err != nil {
			return err
		}
	}
	l := b.load(r.keys)
	before, err := b.warmUp(ctx, l)
	if err != nil {
		return err
	}
	with, bytes, err := b.readDuringBackups(ctx, l, r.rate)
	if err != nil {
		return err
	}
	after, err := b.read(ctx, l)
	if err != nil {
		return err
	}
	without := (before.speed + after.speed) / 2
	r.without, r.with = append(r.without, without), append(r.with, with.speed)
	r.read = append(r.read, float64(bytes)/1e6/b.o.duration.Seconds())
	r.cpu = append(r.cpu, 2*with.cpu/(before.cpu+after.cpu))
	fmt.Fprintf(os.Stderr, "%7d keys: %.0f keys/s, with a backup at %.0f MB/s %.0f, then %.0f; CPU time for a key ×%.2f\n",
		r.keys, before.speed, r.read[len(r.read)-1], with.speed, after.speed, r.cpu[len(r.cpu)-1])
	return nil
}

// warmUp reads until the speed no longer improves.
func (b backupBench) warmUp(ctx context.Context, l *benchload.Load) (last phase, err error) {
	for range maxWarmUps {
		next, err := b.read(ctx, l)
		if err != nil || next.speed < steady*last.speed {
			return next, err
		}
		last = next
	}
	return last, nil
}

// phase holds the measurements of one run of get-many.
type phase struct {
	speed float64 // keys per second
	cpu   float64 // CPU time of all nodes, in µs per key
}

func (b backupBench) read(ctx context.Context, l *benchload.Load) (phase, error) {
	var got benchload.Result
	cpu, err := b.cpuDuring(func() (err error) {
		got, err = measureOp(ctx, l, "get-many")
		return err
	})
	return phase{got.KeysPerSec, float64(cpu.Microseconds()) / float64(got.Keys)}, err
}

// readDuringBackups reads while it makes one backup after the other. It also returns the size of the backups, which is
// how much they have read: random values are not compressed.
func (b backupBench) readDuringBackups(ctx context.Context, l *benchload.Load, rate string) (_ phase, bytes int64, _ error) {
	file := filepath.Join(b.dir, "backup")
	reading, stop := context.WithCancel(ctx)
	var backups errgroup.Group
	backups.Go(func() error {
		for reading.Err() == nil {
			size, err := b.backUp(reading, file, rate)
			bytes += size
			if err != nil && reading.Err() == nil {
				return err
			}
		}
		return nil
	})
	with, err := b.read(ctx, l)
	partial := sizeOf(file + ".part")
	stop()
	err = errors.Join(err, backups.Wait())
	return with, bytes + partial, err
}

// backUp makes a backup as the manual recommends on the host of a node, and deletes it again.
func (b backupBench) backUp(ctx context.Context, file, rate string) (size int64, err error) {
	cmd := exec.CommandContext(ctx, "nice", b.o.manykv, "backup", file, "--rate", rate, "--config", b.clientConfig())
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, stopTime
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("backup: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return sizeOf(file), os.Remove(file)
}

// sizeOf returns 0 if there is no such file.
func sizeOf(file string) int64 {
	info, err := os.Stat(file)
	if err != nil {
		return 0
	}
	return info.Size()
}

func backupTable(rows []*backupRow) string {
	var b strings.Builder
	b.WriteString("| keys read | `--rate` | backup MB/s | get-many keys/s | with a backup | ÷ | nodes' CPU time for a key |\n|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %s | %.0f | %s | %s | %s | ×%.2f |\n", thousands(float64(r.keys)), r.rate, median(r.read),
			thousands(median(r.without)), thousands(median(r.with)), ratioOf(r.with, r.without), median(r.cpu))
	}
	return b.String()
}
