package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/wait"
)

// largeMemory is the default of the Helm chart: far less than the data set of --large.
const largeMemory = "1GiB"

// runLarge loads one node with far more data than it has memory, reads from it, kills it and reads
// again. It prints each row of its table as soon as it is known.
func runLarge(ctx context.Context, o *options, about *report) (err error) {
	o.withMemory(largeMemory)
	s, err := openSubject(ctx, o, "manykv", 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.remove()) }()
	about.addVersion(s.version)
	fmt.Printf("%sOne node, %s pairs with random values of %d bytes, batches of %d keys, %d callers. %s\n\n| | |\n|---|--:|\n",
		about.heading(), thousands(float64(o.keys)), o.value, o.batch, oneNodeCallers, o.memoryNote())
	if err := s.fillInTenths(ctx); err != nil {
		return err
	}
	if err := s.printReads(ctx, "before `kill -9`"); err != nil {
		return err
	}
	if err := s.kill(0); err != nil {
		return err
	}
	started, err := s.restart(ctx)
	if err != nil {
		return err
	}
	if _, err := s.measure(ctx, "get-many", 1, askEvery); err != nil {
		return err
	}
	fmt.Printf("| from the start after `kill -9` to the first batch read | %.1f s |\n", time.Since(started).Seconds())
	return s.printReads(ctx, "after `kill -9`")
}

// fillInTenths fills the store and prints the rate of each tenth of the keys.
func (s *subject) fillInTenths(ctx context.Context) error {
	const tenths = 10
	var seen benchload.Seen
	filling, cancel := context.WithCancel(ctx)
	var printer sync.WaitGroup
	printer.Go(func() {
		since, had := time.Now(), int64(0)
		for tenth := int64(1); tenth <= tenths; tenth++ {
			for seen.Keys.Load() < tenth*int64(s.o.keys)/tenths {
				if !wait.For(filling, askEvery) {
					return
				}
			}
			has := seen.Keys.Load()
			fmt.Printf("| load, tenth %d | %s keys/s |\n", tenth, thousands(float64(has-had)/time.Since(since).Seconds()))
			since, had = time.Now(), has
		}
	})
	_, err := s.fill(ctx, oneNodeCallers, &seen)
	cancel()
	printer.Wait()
	return err
}

// printReads prints the rate of get-many, and the peak memory of the process so far.
func (s *subject) printReads(ctx context.Context, when string) error {
	if _, err := s.measure(ctx, "get-many", oneNodeCallers, s.o.warmUp); err != nil {
		return err
	}
	r, err := s.measure(ctx, "get-many", oneNodeCallers, s.o.duration)
	if err != nil {
		return err
	}
	peak, err := s.bytes("status", "VmHWM")
	if err != nil {
		return err
	}
	fmt.Printf("| `get-many` %s | %s keys/s |\n| peak resident memory %[1]s | %[3]s MiB |\n", when, thousands(r.KeysPerSec), thousands(peak/(1<<20)))
	return nil
}
