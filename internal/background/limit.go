package background

import (
	"math"
	"math/bits"
	"time"
)

const (
	// interval is how often the limit changes.
	interval = 250 * time.Millisecond
	// serviceIntervals is how many of the last eight intervals need calls for those to be a service. The first
	// writes of a load look like a service's, and so does an operator's command. A service lasts while any interval has calls,
	// because few of them end when the node is in trouble.
	serviceIntervals = 4
	// bulkShare is the fraction of the cores that is the limit beside bulk writers. All replicas compact at the
	// same time, so without a limit, writes would alternate between fast and slow.
	bulkShare = 0.25
	// deferrableShare is the fraction of the cores that deferrable tasks never exceed beside a service. While all cores are busy,
	// requests wait in their sockets, where the node cannot measure it.
	deferrableShare = 0.5

	// fullCores is the number of cores for which the start and the minimums are meant. They shrink on a smaller node. They don't
	// grow on a larger one, because its disk may be no faster.
	fullCores = 2
	// startWorkers is the limit with which work begins beside a service, and minWorkers is the lowest.
	startWorkers, minWorkers = 0.4, 0.1
	// The factors by which an interval changes the limit. They balance when one interval in twelve has slow calls.
	decrease, increase = 0.8, 1.02
	// fastIncrease applies below lowStrain, where the service hardly notices the work. From highStrain on, the limit stops rising.
	fastIncrease          = 1.1
	lowStrain, highStrain = 0.5, 0.75
	// firstIncrease replaces both until new work has caused slow calls, so that a short load finds a fast node's limit.
	firstIncrease = 1.5

	// The noise is an average over noiseIntervals with little work. It fades by noiseFade in the others, which halves it in
	// three minutes, because its cause may have ended.
	noiseIntervals, noiseFade = 16, 0.999
)

// sample is what happened in one interval.
type sample struct {
	tails     [signals]time.Duration // the tail latency of each signal; 0 if it had none
	writeWork time.Duration          // see Budget
	bulk      bool                   // there were bulk calls
	workers   float64                // how much the tasks have worked
	writers   float64                // the part of that which is BulkWrites
	paused    bool                   // the limit has delayed a task
	cores     float64
}

// limiter computes the limit from samples. It has no clock.
type limiter struct {
	service, bulk uint8 // a bit for each of the last intervals that had such calls
	hasService    bool
	baselines     [signals]baseline
	noise         float64 // the fraction of the intervals that have slow calls however little the tasks work
	workers       float64 // the limit beside a service
	cores         float64
	probing       bool // the current work has caused no slow calls yet
}

func (l *limiter) hasBulk() bool { return l.bulk != 0 }

// scaleOf returns the factor for the thresholds of a node with so many cores.
func scaleOf(cores float64) float64 { return min(cores/fullCores, 1) }

// limit returns the number of workers, or 0 if there is no limit.
func (l *limiter) limit() float64 {
	switch {
	case l.hasService:
		return l.workers
	case l.hasBulk():
		return l.cores * bulkShare
	default:
		return 0
	}
}

func (l *limiter) add(s sample) {
	hadService := l.hasService
	start, floor := startWorkers*scaleOf(s.cores), minWorkers*scaleOf(s.cores)
	if s.cores < l.cores/2 {
		l.workers = min(l.workers, start)
	}
	l.cores = s.cores
	l.service = shiftIn(l.service, s.tails[reads]+s.tails[writes] > 0)
	l.hasService = bits.OnesCount8(l.service) >= serviceIntervals || hadService && l.service != 0
	l.bulk = shiftIn(l.bulk, s.bulk)
	if !hadService {
		l.workers, l.probing = start, true
		return
	}
	idle := s.workers < floor && !s.paused
	strain := l.learn(s, idle || l.workers <= floor, floor)
	l.probing = idle && l.workers <= start*increase || l.probing && strain <= 1
	// Slow intervals lower the limit only as far as they exceed the noise, since pacing cannot prevent the others.
	factor := math.Pow(decrease, -l.noise)
	switch {
	case strain > 1 && idle:
		factor = 1
	case strain > 1:
		factor *= decrease
	case (!s.paused || s.workers < l.workers/2) && l.workers > start: // a limit that nothing has reached says little about the next task
		factor = 1 / increase
	case l.probing && strain < highStrain && s.paused:
		factor *= firstIncrease
	case strain < lowStrain && s.paused:
		factor *= fastIncrease
	case strain < highStrain:
		factor *= increase
	}
	l.workers = max(min(l.workers*factor, 2*l.cores), floor)
}

// learn returns the strain of an interval. In a calm one, pacing can do no more, so slow calls have another cause.
func (l *limiter) learn(s sample, calm bool, floor float64) (strain float64) {
	for signal, tail := range s.tails {
		margin := slowMargin
		if signal == writes {
			margin += roundFactor * s.writeWork
		}
		strain = max(strain, l.baselines[signal].strain(tail, margin, calm))
	}
	switch {
	case min(l.workers, s.workers) > 3*floor || s.workers-s.writers > 3*floor: // urgent tasks may be the cause; writers cannot wait longer
		l.noise *= noiseFade
	case strain > 1:
		l.noise += (1 - l.noise) / noiseIntervals
	default:
		l.noise -= l.noise / noiseIntervals
	}
	return strain
}

func shiftIn(history uint8, set bool) uint8 {
	if set {
		return history<<1 | 1
	}
	return history << 1
}
