package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
)

// --import also measures how much imports delay a light client, which sets one key at a time.

const (
	lightPause = 10 * time.Millisecond
	idleTime   = 5 * time.Second
)

// besideRow holds the measurements with a number of concurrent imports, by round.
type besideRow struct {
	imports    int
	idle, busy []float64 // 99th percentile of the light client's writes, in ms
	speed      []float64 // pairs per second, of all imports together
}

func (b *importBench) measureBeside(ctx context.Context, nodes *processes, r *besideRow) (err error) {
	cfg, err := client.LoadConfig(filepath.Join(nodes.dir, "manykv", "client.toml"))
	if err != nil {
		return err
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	light, err := c.Bucket(ctx, "bench")
	if err != nil {
		return err
	}
	idle, err := writeLightly(ctx, light, time.After(idleTime))
	if err != nil {
		return err
	}
	began, ended := time.Now(), make(chan time.Time, 1)
	var imports errgroup.Group
	for i := range r.imports {
		imports.Go(func() error {
			_, _, err := b.run(ctx, nodes, "import", fmt.Sprint("pairs", i), b.file, "--create")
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
	r.speed = append(r.speed, float64(r.imports*b.pairs)/time.Since(began).Seconds())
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
