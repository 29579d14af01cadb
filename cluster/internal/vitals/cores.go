package vitals

import (
	"math"
	"time"
)

const (
	// stoppedLateness is the timer's delay from which the process was stopped, and did not just wait for its turn.
	stoppedLateness = 20 * time.Millisecond
	// minCores is the lowest estimate. A process that uses less is not stopped for its own sake.
	minCores = 0.1
	// recoveryTime is the time in which the estimate doubles, because an idle node cannot see that a neighbour has left.
	recoveryTime = 15 * time.Second
	// So many stops, each within stopGap of the last, mean a limit. Fewer may be pauses of the whole machine.
	minStops, stopGap = 3, 300 * time.Millisecond
)

// tick is the state of the process when the timer has fired.
type tick struct {
	at        time.Time
	processor time.Duration // used so far
}

// availableCores estimates how many cores the process gets. Its quota is only an upper bound: neighbours, or a virtual
// machine that has used up its credits, leave it less. A process that keeps being stopped while it works uses all that it gets.
type availableCores struct {
	ticks    [4]tick   // the last ones, oldest first; they span several of the periods in which Linux throttles
	peak     float64   // the most cores used in the last seconds
	stopped  time.Time // when the process was last stopped
	stops    int       // in the current series
	estimate float64
}

// add takes the next tick, and returns the estimate.
func (a *availableCores) add(now tick, late time.Duration, maxCores float64) float64 {
	oldest, elapsed := a.ticks[0], now.at.Sub(a.ticks[len(a.ticks)-1].at)
	copy(a.ticks[:], a.ticks[1:])
	a.ticks[len(a.ticks)-1] = now
	if oldest.at.IsZero() {
		a.estimate = maxCores
		return a.estimate
	}
	used := float64(now.processor-oldest.processor) / float64(now.at.Sub(oldest.at))
	a.peak = max(used, a.peak*math.Exp(-elapsed.Seconds()))
	a.estimate = max(used, a.estimate*math.Exp2(float64(elapsed)/float64(recoveryTime)))
	if late >= stoppedLateness && used >= minCores {
		if now.at.Sub(a.stopped) > stopGap {
			a.stops = 0
		}
		a.stopped, a.stops = now.at, a.stops+1
		if a.stops >= minStops {
			a.estimate = a.peak
		}
	}
	a.estimate = min(a.estimate, maxCores)
	return a.estimate
}
