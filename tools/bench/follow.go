package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/freeport"
)

// bench-follow measures a continuous backup: what it costs an import and set-many, whether it keeps up with them, the size
// of its archive, and the speed of a replay.

const (
	followCallers = 16
	// samplePause is the time between two readings of the follower's metrics, and so the error of the longest age.
	samplePause = 200 * time.Millisecond
	// followTimeout bounds each wait for the follower.
	followTimeout = 5 * time.Minute
)

// followRow holds the measurements of the followers under one load.
type followRow struct {
	written        float64 // pairs
	changes, bases float64 // bytes in the archives
	gaps           float64
	age, memory    float64 // the highest values, in seconds and bytes
}

type followBench struct {
	importBench
	imports, sets followRow

	alone, followed, replayed  float64   // pairs per second of the imports, and changes per second of the replay
	without, with, duringBases []float64 // keys per second of set-many, by round
}

func runFollow(ctx context.Context, o *options, about *report) (err error) {
	dir, err := os.MkdirTemp("", "bench-follow-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b := &followBench{importBench: importBench{options: o, file: filepath.Join(dir, "pairs.ndjson"), backup: filepath.Join(dir, "archive") + "/", binary: true}}
	if err := b.writePairs(); err != nil {
		return err
	}
	for _, step := range []func(*deployment) error{
		func(d *deployment) (err error) {
			b.alone, err = b.importPairs(ctx, d)
			return err
		},
		func(d *deployment) (err error) {
			if b.followed, err = b.followImport(ctx, d, &b.imports); err != nil {
				return err
			}
			return b.followSets(ctx, d)
		},
		func(d *deployment) error { // at this rate, no later full backup is complete in time to shorten the replay
			_, err := b.followImport(ctx, d, &followRow{}, "--rate", "4MiB")
			return err
		},
		func(d *deployment) error { return b.replay(ctx, d) },
	} {
		if err := withDeployment(ctx, o, about, current, nodes, step); err != nil {
			return err
		}
	}
	b.print(about)
	return nil
}

func (b *followBench) importPairs(ctx context.Context, d *deployment) (speed float64, err error) {
	began := time.Now()
	if err = d.do(ctx, "import", bucketName, b.file); err != nil {
		return 0, err
	}
	speed = float64(b.keys) / time.Since(began).Seconds()
	progress("import: %.0f pairs/s", speed)
	return speed, nil
}

// followImport imports the pairs into an empty cluster, and ends when the archive has them all.
func (b *followBench) followImport(ctx context.Context, d *deployment, r *followRow, flags ...string) (speed float64, err error) {
	err = b.follow(ctx, d, r, flags, func(f *follower) error {
		if err := f.watch(ctx, func() bool { return !f.latest.IsZero() }); err != nil {
			return err
		}
		ended := make(chan struct{})
		var importing errgroup.Group
		importing.Go(func() (err error) {
			defer close(ended)
			speed, err = b.importPairs(ctx, d)
			return err
		})
		err := f.watch(ctx, func() bool {
			select {
			case <-ended:
				return true
			default:
				return false
			}
		})
		if err := errors.Join(err, importing.Wait()); err != nil {
			return err
		}
		r.written = float64(b.keys)
		end := time.Now()
		return f.watch(ctx, func() bool { return f.latest.After(end) })
	})
	return speed, err
}

// followSets starts and stops followers beside one load. The load never pauses, or compactions would catch up and
// favour the next measurement.
func (b *followBench) followSets(ctx context.Context, d *deployment) (err error) {
	c, bucket, err := d.openBucket(ctx, callTimeout)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	l := b.load(bucket, followCallers)
	l.KeySize, l.Duration = binaryKeyBytes, 24*time.Hour
	var seen benchload.Seen
	var writers errgroup.Group
	writing, stop := context.WithCancel(ctx)
	writers.Go(func() error {
		l.Measure(writing, "set-many", &seen)
		return nil
	})
	defer func() {
		if failed := seen.Errors.Load(); failed > 0 {
			err = errors.Join(err, fmt.Errorf("%d calls of set-many failed", failed))
		}
		stop()
		err = errors.Join(err, writers.Wait())
	}()
	measure := func(name string, speeds *[]float64, during func() error) error {
		began, before := time.Now(), seen.Keys.Load()
		err := during()
		*speeds = append(*speeds, float64(seen.Keys.Load()-before)/time.Since(began).Seconds())
		progress("set-many %s: %.0f keys/s", name, (*speeds)[len(*speeds)-1])
		return err
	}
	followed := func(f *follower) error {
		before := seen.Keys.Load()
		defer func() { b.sets.written += float64(seen.Keys.Load() - before) }()
		err := measure("during a full backup", &b.duringBases, func() error { return f.watch(ctx, func() bool { return !f.latest.IsZero() }) })
		if err != nil {
			return err
		}
		end := time.Now().Add(b.duration)
		return measure("with the follower", &b.with, func() error { return f.watch(ctx, func() bool { return time.Now().After(end) }) })
	}
	if err := pause(ctx, b.duration); err != nil { // the first seconds of a load are faster
		return err
	}
	for _, phase := range inTurn(b.rounds, []func() error{
		func() error { return measure("alone", &b.without, func() error { return pause(ctx, b.duration) }) },
		func() error { return b.follow(ctx, d, &b.sets, nil, followed) },
	}) {
		if err := phase(); err != nil {
			return err
		}
	}
	return nil
}

func (b *followBench) replay(ctx context.Context, d *deployment) error {
	out, _, err := d.command(ctx, "restore", b.backup, "--existing", "--json")
	if err != nil {
		return err
	}
	var done struct {
		Pairs            float64 `json:"full_backup_pairs"`
		Changes, Seconds float64
	}
	if err := json.Unmarshal(out, &done); err != nil {
		return err
	}
	if done.Pairs > 0 {
		return fmt.Errorf("restored %.0f pairs from a full backup, want all from changes", done.Pairs)
	}
	b.replayed = done.Changes / done.Seconds
	return d.checkCount(ctx, bucketName, b.keys)
}

// follower is a running `manykv backup --follow`.
type follower struct {
	*processes
	addr   string
	row    *followRow
	latest time.Time // the latest restorable moment; zero until the first full backup is complete
}

// follow begins a new archive, calls use, stops the follower, and adds its measurements to a row.
func (b *followBench) follow(ctx context.Context, d *deployment, r *followRow, flags []string, use func(*follower) error) (err error) {
	addrs, err := freeport.Addrs(1)
	if err = errors.Join(err, os.RemoveAll(b.backup)); err != nil {
		return err
	}
	f := &follower{addr: addrs[0], row: r}
	if f.processes, err = newProcesses("follower"); err != nil {
		return err
	}
	defer func() { err = errors.Join(f.withLogs(err), f.remove()) }()
	if err := f.run(b.manykv, append([]string{"backup", b.backup, "--follow", "--http", addrs[0], "--config", d.config()}, flags...)...); err != nil {
		return err
	}
	if err := use(f); err != nil {
		return err
	}
	gaps, err := metric(ctx, f.addr, "manykv_backup_gaps_total")
	r.gaps += gaps
	if err := errors.Join(err, f.stop()); err != nil {
		return err
	}
	files, err := os.ReadDir(b.backup)
	for _, file := range files {
		info, err := file.Info()
		if err != nil {
			return err
		}
		size := float64(info.Size())
		switch filepath.Ext(file.Name()) {
		case ".changes":
			r.changes += size
		case ".base":
			r.bases += size
		}
	}
	return err
}

// watch reads the follower's metrics until done returns true.
func (f *follower) watch(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	for !done() {
		if err := pause(ctx, samplePause); err != nil {
			return err
		}
		log, err := os.ReadFile(f.logs[0])
		if err != nil {
			return err
		}
		if !bytes.Contains(log, []byte("every moment from")) { // until then, the age is that of the process
			continue
		}
		asked := time.Now()
		age, err := metric(ctx, f.addr, "manykv_backup_age_seconds")
		if err != nil {
			return err
		}
		memory, err := metric(ctx, f.addr, "process_resident_memory_bytes")
		if err != nil {
			return err
		}
		f.latest = asked.Add(-time.Duration(age * float64(time.Second)))
		f.row.age, f.row.memory = max(f.row.age, age), max(f.row.memory, memory)
	}
	return nil
}

func (b *followBench) print(about *report) {
	fmt.Printf("%s%s pairs with %d random bytes; set-many by %d callers in batches of %d keys, medians of %d rounds.\n\n",
		about.heading(), thousands(float64(b.keys)), b.value, followCallers, b.batch, b.rounds)
	fmt.Println("| load | keys/s | with a follower | ÷ | gaps | longest age | `.changes` per byte written | with `.base` | follower's memory |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|")
	pairBytes := float64(binaryKeyBytes + b.value)
	row := func(name string, r *followRow, without, with []float64) {
		written := r.written * pairBytes
		fmt.Printf("| %s | %s | %s | %s | %.0f | %.1f s | %.2f | %.2f | %.0f MiB |\n", name, thousands(median(without)), thousands(median(with)),
			ratioOf(with, without), r.gaps, r.age, r.changes/written, (r.changes+r.bases)/written, r.memory/(1<<20))
	}
	row("import", &b.imports, []float64{b.alone}, []float64{b.followed})
	row("set-many", &b.sets, b.without, b.with)
	fmt.Printf("\nWhile the follower writes a full backup, set-many has %s keys/s: %s of its rate alone.\n", thousands(median(b.duringBases)), ratioOf(b.duringBases, b.without))
	fmt.Printf("Each round of set-many begins with a full backup, and overwrites %.0f %% of the data. In use, the next one is due at 100 %% or more.\n",
		100*b.sets.written/float64(b.rounds*b.keys))
	fmt.Printf("A restore replays %s changes/s: %s of the rate of an import.\n", thousands(b.replayed), quotient(b.replayed, b.alone))
}
