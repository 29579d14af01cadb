package mix

import (
	"context"
	"math"
	"time"

	"github.com/manykv/manykv/internal/benchload"
)

const (
	// The shortest run has minPeriods periods. A period must span several flushes, each of which lowers the rate.
	minPeriods = 4
	// The rate is steady once the last two periods differ by at most steadyChange.
	steadyChange = 0.1
)

// MeasureSteady runs the workload for at least shortest, and then until its rate is steady or longest has passed.
// The rate and the percentiles are those of the last two periods, but the counts cover the whole run.
func (g *Generator) MeasureSteady(ctx context.Context, shortest, longest time.Duration) (r benchload.Result, steady bool) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	start, period, before := time.Now(), shortest/minPeriods, g.done.Load()
	finished := make(chan []Call)
	go func() { finished <- g.Run(ctx) }()
	var previous float64 // the keys of the previous period
	var elapsed time.Duration
	for ctx.Err() == nil {
		elapsed += period
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(start.Add(elapsed))):
		}
		done := g.done.Load()
		keys := float64(done - before)
		steady = math.Abs(keys-previous) <= steadyChange*previous
		previous, before = keys, done
		if elapsed >= minPeriods*period && (steady || elapsed+period > longest) {
			stop()
		}
	}
	calls := <-finished
	r = Summarize(calls, start, time.Now())
	last := Summarize(calls, start.Add(elapsed-2*period), start.Add(elapsed))
	r.KeysPerSec, r.P50, r.P99 = last.KeysPerSec, last.P50, last.P99
	return r, steady
}
