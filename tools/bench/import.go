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
	"strconv"
	"strings"
	"time"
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
