package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/benchload"
)

const (
	// overwritesPerKey makes sustained writes span whole cycles of compactions. A shorter run measures a peak or a trough.
	overwritesPerKey = 2
	// windowSeconds is the time over which the rate of sustained writes is averaged.
	windowSeconds = 10
)

// measureSustained measures set-many over existing keys, and records its progress once a second.
func (s *subject) measureSustained(ctx context.Context, r *report, callers int) error {
	overwrites := overwritesPerKey * int64(s.o.keys)
	r.note(fmt.Sprintf("Sustained `set-many` lasts for at least %s overwrites.", thousands(float64(overwrites))))
	l := s.o.load(s.store, callers)
	l.KeySize, l.Duration, l.MinKeys = keySize, s.o.writeDuration, overwrites

	seen, written := new(benchload.Seen), []int64{0}
	measuring, cancel := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		start := time.Now()
		for pause(measuring, time.Until(start.Add(time.Duration(len(written))*time.Second))) == nil {
			written = append(written, seen.Keys.Load())
			if seconds := len(written) - 1; seconds%windowSeconds == 0 {
				progress("%-7s   after %d s: %s keys/s", s.name, seconds, number(windows(written)[seconds-windowSeconds]))
			}
		}
	})
	got, err := measureSeen(ctx, l, "set-many", seen)
	cancel()
	sampler.Wait()
	if err != nil {
		return s.failed("set-many", err)
	}
	r.addCell(s.name, callers, 0, got)
	if r.Written == nil {
		r.Written = make(map[string][]int64)
	}
	r.Written[s.name], r.WrittenBy = written, callers
	return s.awaitIdle(ctx)
}

// windows returns the keys per second of the windows that begin after 0, 1, 2 … seconds. They overlap, so that
// no boundary hides a trough.
func windows(written []int64) (rates []float64) {
	for end := windowSeconds; end < len(written); end++ {
		rates = append(rates, float64(written[end]-written[end-windowSeconds])/windowSeconds)
	}
	return rates
}

// worstWindow returns the lowest rate of any window; 0 if the writes were shorter than one.
func worstWindow(written []int64) float64 {
	rates := windows(written)
	if len(rates) == 0 {
		return 0
	}
	return slices.Min(rates)
}
