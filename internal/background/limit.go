package background

import (
	"math/bits"
	"time"
)

const (
	// interval is how often the limit changes.
	interval = 250 * time.Millisecond
	// serviceIntervals is how many of the last eight intervals need calls for those to be a service. The first
	// writes of a load look like a service's, and so does an operator's command.
	serviceIntervals = 4
	// bulkShare is the fraction of the cores that is the limit beside bulk writers. All replicas compact at the
	// same time, so without a limit, writes would alternate between fast and slow.
	bulkShare = 0.25
	// deferrableShare is the fraction of the cores that deferrable tasks never exceed beside a service. While all cores are busy,
	// requests wait in their sockets, where the node cannot measure it.
	deferrableShare = 0.5

	// startWorkers is the limit with which work begins beside a service, and minWorkers is the lowest.
	startWorkers, minWorkers = 0.4, 0.1
	// The factors by which an interval changes the limit. They balance when one interval in twelve has slow calls.
	decrease, increase = 0.8, 1.02
	// fastIncrease applies below lowStrain, where the service hardly notices the work. From highStrain on, the limit stops rising.
	fastIncrease          = 1.1
	lowStrain, highStrain = 0.5, 0.75
)

// sample is what happened in one interval.
type sample struct {
	reads, writes time.Duration // the tail latency of the service's calls; 0 if there were none
	bulk          bool          // there were bulk calls
	workers       float64       // how much the tasks have worked
	paused        bool          // the limit has delayed a task
	cores         int
}

// limiter computes the limit from samples. It has no clock.
type limiter struct {
	service, bulk uint8 // a bit for each of the last intervals that had such calls
	reads, writes baseline
	workers       float64 // the limit beside a service
	cores         float64
}

func (l *limiter) hasService() bool { return bits.OnesCount8(l.service) >= serviceIntervals }

func (l *limiter) hasBulk() bool { return l.bulk != 0 }

// limit returns the number of workers, or 0 if there is no limit.
func (l *limiter) limit() float64 {
	switch {
	case l.hasService():
		return l.workers
	case l.hasBulk():
		return l.cores * bulkShare
	default:
		return 0
	}
}

func (l *limiter) add(s sample) {
	hadService := l.hasService()
	l.cores = float64(s.cores)
	l.service = shiftIn(l.service, s.reads+s.writes > 0)
	l.bulk = shiftIn(l.bulk, s.bulk)
	if !hadService {
		l.workers = startWorkers
		return
	}
	// Calls that stay slow at the lowest limit have another cause, so they become the usual ones.
	idle := s.workers < minWorkers && !s.paused
	calm := idle || l.workers <= minWorkers
	strain := max(l.reads.strain(s.reads, calm), l.writes.strain(s.writes, calm))
	switch {
	case strain > 1 && !idle:
		l.workers = max(l.workers*decrease, minWorkers)
	case (!s.paused || s.workers < l.workers/2) && l.workers > startWorkers: // a limit that nothing has reached says little about the next task
		l.workers /= increase
	case strain < lowStrain && s.paused:
		l.workers = min(l.workers*fastIncrease, 2*l.cores)
	case strain < highStrain:
		l.workers = min(l.workers*increase, 2*l.cores)
	}
}

func shiftIn(history uint8, set bool) uint8 {
	if set {
		return history<<1 | 1
	}
	return history << 1
}
