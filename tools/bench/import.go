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

// --import measures the commands import and restore, each into a new cluster.

// bulkRow holds the measurements of a command, by round.
type bulkRow struct {
	name           string
	speed          []float64 // pairs per second, from the start of the command to its end
	nodes, command []float64 // CPU time, µs per pair
}

type importBench struct {
	*options
	file, backup string
}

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
		err := serve(ctx, o, func(s *running, nodes *processes) error {
			about.Versions = []string{s.version}
			err := b.measure(ctx, nodes, imports, "pairs", b.file, "--create")
			if err == nil && round == 0 {
				_, _, err = b.run(ctx, nodes, "backup", b.backup, "--rate", "1GiB")
			}
			return err
		})
		if err != nil {
			return err
		}
		if err := serve(ctx, o, func(_ *running, nodes *processes) error {
			return b.measure(ctx, nodes, restores, b.backup, "--bucket", "pairs")
		}); err != nil {
			return err
		}
		for _, r := range beside {
			if err := serve(ctx, o, func(_ *running, nodes *processes) error { return b.measureBeside(ctx, nodes, r) }); err != nil {
				return err
			}
		}
	}
	fmt.Printf("%s%s pairs with random values of %d bytes; medians of %d.\n\n", about.heading(), thousands(float64(o.pairs)), o.value, o.rounds)
	fmt.Println("| | pairs/s | CPU time for a pair: three nodes | the command |\n|---|--:|--:|--:|")
	for _, r := range []*bulkRow{imports, restores} {
		fmt.Printf("| %s | %s | %.1f µs | %.1f µs |\n", r.name, thousands(median(r.speed)), median(r.nodes), median(r.command))
	}
	printBeside(beside, median(imports.speed))
	return nil
}

// writePairs writes the file to import. Its values are random text, which the nodes cannot compress.
func (b *importBench) writePairs() (err error) {
	f, err := os.Create(b.file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w, random := bufio.NewWriterSize(f, 1<<20), rand.NewChaCha8([32]byte{})
	raw, value := make([]byte, b.value*3/4+1), []byte(nil)
	for i := range b.pairs {
		_, _ = random.Read(raw) // cannot fail
		value = base64.StdEncoding.AppendEncode(value[:0], raw)
		if _, err := fmt.Fprintf(w, "{\"key\":\"key/%010d\",\"value\":\"%s\"}\n", i, value[:b.value]); err != nil {
			return err
		}
	}
	return errors.Join(w.Flush(), f.Sync()) // or the kernel would write it during the measurement
}

// measure runs the command of a row, and checks that all pairs have arrived.
func (b *importBench) measure(ctx context.Context, nodes *processes, r *bulkRow, args ...string) error {
	parent := nodes.all[0].Process.Pid
	before, err := childrenCPU(parent)
	if err != nil {
		return err
	}
	began := time.Now()
	_, cpu, err := b.run(ctx, nodes, append([]string{r.name}, args...)...)
	if err != nil {
		return err
	}
	speed := float64(b.pairs) / time.Since(began).Seconds()
	after, err := childrenCPU(parent)
	if err != nil {
		return err
	}
	perPair := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(b.pairs) }
	r.speed, r.nodes, r.command = append(r.speed, speed), append(r.nodes, perPair(after-before)), append(r.command, perPair(cpu))
	fmt.Fprintf(os.Stderr, "%-7s %7.0f pairs/s\n", r.name, speed)
	count, _, err := b.run(ctx, nodes, "count", "pairs")
	if err == nil && count != strconv.Itoa(b.pairs) {
		err = fmt.Errorf("%s pairs after the %s, want %d", count, r.name, b.pairs)
	}
	return err
}

// run runs a command of manykv, and returns its output and its CPU time.
func (b *importBench) run(ctx context.Context, nodes *processes, args ...string) (string, time.Duration, error) {
	cmd := exec.CommandContext(ctx, b.manykv, append(args, "--config", filepath.Join(nodes.dir, "manykv", "client.toml"))...)
	var messages strings.Builder
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w: %s; %s", args[0], err, strings.TrimSpace(messages.String()), nodes.logTails())
	}
	return strings.TrimSpace(string(out)), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}
