package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
)

// bench-import measures the commands import and restore, each into a new cluster.

// bulkRow holds the measurements of a command, by round.
type bulkRow struct {
	name           string
	speed          []float64 // pairs per second, from the start of the command to its end
	nodes, command []float64 // CPU time, µs per pair
}

type importBench struct {
	*options
	file, backup string
	binary       bool // the values are random bytes, and the keys are those of a benchload.Load
}

// binaryKeyBytes is the size of the keys in a binary file.
const binaryKeyBytes = len("bench/") + 10

func runImport(ctx context.Context, o *options, about *report) (err error) {
	dir, err := os.MkdirTemp("", "bench-import-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b := &importBench{options: o, file: filepath.Join(dir, "pairs.ndjson"), backup: filepath.Join(dir, "pairs.backup")}
	if err := b.writePairs(); err != nil {
		return err
	}
	imports, restores := &bulkRow{name: "import"}, &bulkRow{name: "restore"}
	beside := []*besideRow{{imports: 1}, {imports: 4}}
	for round := range o.rounds {
		steps := []func(cluster) error{
			func(c cluster) error {
				err := b.measure(ctx, c, imports, "pairs", b.file, "--create")
				if err == nil && round == 0 {
					_, _, err = b.run(ctx, c, "backup", b.backup, "--rate", "1GiB")
				}
				return err
			},
			func(c cluster) error { return b.measure(ctx, c, restores, b.backup, "--bucket", "pairs") },
		}
		for _, r := range beside {
			steps = append(steps, func(c cluster) error { return b.measureBeside(ctx, c, r) })
		}
		for _, step := range steps {
			if err := serve(ctx, o, about, step); err != nil {
				return err
			}
		}
	}
	fmt.Printf("%s%s pairs with random values of %d bytes; medians of %d.\n\n", about.heading(), thousands(float64(o.keys)), o.value, o.rounds)
	fmt.Println("| | pairs/s | CPU time for a pair: three nodes | the command |\n|---|--:|--:|--:|")
	for _, r := range []*bulkRow{imports, restores} {
		fmt.Printf("| %s | %s | %.1f µs | %.1f µs |\n", r.name, thousands(median(r.speed)), median(r.nodes), median(r.command))
	}
	printBeside(beside, median(imports.speed))
	return nil
}

// writePairs writes the file to import. Its values are random, so the nodes cannot compress them.
func (b *importBench) writePairs() (err error) {
	f, err := os.Create(b.file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w, random := bufio.NewWriterSize(f, 1<<20), rand.NewChaCha8([32]byte{})
	line, rawBytes, textBytes := `{"key":"key/%010d","value":"%s"}`+"\n", b.value*3/4+1, b.value
	if b.binary {
		line, rawBytes, textBytes = `{"key":"bench/%010d","value_base64":"%s"}`+"\n", b.value, base64.StdEncoding.EncodedLen(b.value)
	}
	raw, value := make([]byte, rawBytes), []byte(nil)
	for i := range b.keys {
		_, _ = random.Read(raw) // cannot fail
		value = base64.StdEncoding.AppendEncode(value[:0], raw)
		if _, err := fmt.Fprintf(w, line, i, value[:textBytes]); err != nil {
			return err
		}
	}
	return errors.Join(w.Flush(), f.Sync()) // or the kernel would write it during the measurement
}

// measure runs the command of a row, and checks that all pairs have arrived.
func (b *importBench) measure(ctx context.Context, c cluster, r *bulkRow, args ...string) error {
	var speed float64
	var command time.Duration
	nodes, err := c.cpuDuring(func() (err error) {
		began := time.Now()
		_, command, err = b.run(ctx, c, append([]string{r.name}, args...)...)
		speed = float64(b.keys) / time.Since(began).Seconds()
		return err
	})
	if err != nil {
		return err
	}
	perPair := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(b.keys) }
	r.speed, r.nodes, r.command = append(r.speed, speed), append(r.nodes, perPair(nodes)), append(r.command, perPair(command))
	fmt.Fprintf(os.Stderr, "%-7s %7.0f pairs/s\n", r.name, speed)
	count, _, err := b.run(ctx, c, "count", "pairs")
	if err == nil && count != strconv.Itoa(b.keys) {
		err = fmt.Errorf("%s pairs after the %s, want %d", count, r.name, b.keys)
	}
	return err
}

// run runs a command of manykv, and returns its output and its CPU time.
func (b *importBench) run(ctx context.Context, c cluster, args ...string) (string, time.Duration, error) {
	cmd := exec.CommandContext(ctx, b.manykv, append(args, "--config", c.clientConfig())...)
	var messages strings.Builder
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w: %s; %s", args[0], err, strings.TrimSpace(messages.String()), c.logTails())
	}
	return strings.TrimSpace(string(out)), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// bench-import also measures how much imports delay a light client, which sets one key at a time.

const lightPause = 10 * time.Millisecond

// besideRow holds the measurements with a number of concurrent imports, by round.
type besideRow struct {
	imports    int
	idle, busy []float64 // 99th percentile of the light client's writes, in ms
	speed      []float64 // pairs per second, of all imports together
}

func (b *importBench) measureBeside(ctx context.Context, c cluster, r *besideRow) (err error) {
	one, err := c.openClient(ctx, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	light, err := one.Bucket(ctx, bucketName)
	if err != nil {
		return err
	}
	idle, err := writeLightly(ctx, light, time.After(b.duration))
	if err != nil {
		return err
	}
	began, ended := time.Now(), make(chan time.Time, 1)
	var imports errgroup.Group
	for i := range r.imports {
		imports.Go(func() error {
			_, _, err := b.run(ctx, c, "import", fmt.Sprint("pairs", i), b.file, "--create")
			return err
		})
	}
	go func() {
		_ = imports.Wait() // read below
		ended <- time.Now()
	}()
	busy, err := writeLightly(ctx, light, ended)
	if err := errors.Join(err, imports.Wait()); err != nil {
		return err
	}
	r.idle, r.busy = append(r.idle, idle), append(r.busy, busy)
	r.speed = append(r.speed, float64(r.imports*b.keys)/time.Since(began).Seconds())
	return nil
}

// writeLightly sets single keys until end, and returns the 99th percentile of their durations in ms. A call
// that times out is an error.
func writeLightly(ctx context.Context, b *client.Bucket, end <-chan time.Time) (float64, error) {
	var took []time.Duration
	for {
		began := time.Now()
		if err := b.Set(ctx, fmt.Sprint("light", len(took)), []byte("value")); err != nil {
			return 0, fmt.Errorf("the light client: %w", err)
		}
		took = append(took, time.Since(began))
		select {
		case <-time.After(lightPause):
		case <-end:
			slices.Sort(took)
			return took[len(took)*99/100].Seconds() * 1000, nil
		}
	}
}

// printBeside prints the rows. alone is the speed of one import without the light client.
func printBeside(rows []*besideRow, alone float64) {
	fmt.Println("\n| imports | p99 of a single write: idle | during the imports | their speed ÷ one import alone |\n|--:|--:|--:|--:|")
	for _, r := range rows {
		fmt.Printf("| %d | %.1f ms | %.1f ms | %.2f |\n", r.imports, median(r.idle), median(r.busy), median(r.speed)/alone)
	}
}
