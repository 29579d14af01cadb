package permits

import "time"

// A queue that is served in order absorbs bursts. But if it outgrows the callers' timeouts, the disk works only for
// those that are about to give up. A gate then serves the newest waiter first, and sheds the others after a short wait.
//
// Shedding does not prove that it is needed: it also refuses a fixed number of callers who could all be served in turn.
// So it stops after a while, and resumes only if the queue grows too long again.

const (
	// overloadLasts is how long after a refusal a gate serves the newest waiter first.
	overloadLasts = time.Second
	// shedLasts is how long a gate sheds waiters after its queue was too long.
	shedLasts = 3 * time.Second
	// shedAfter is how long they wait meanwhile, so that a permit that becomes free finds a reader.
	shedAfter = 50 * time.Millisecond
	// similarTimeout is the factor within which callers share an overload. One with a tiny timeout must not affect the others.
	similarTimeout = 2
	// A queue's speed is measured for at least minMeasured, which outlasts a hiccup, and mostly over the last maxMeasured.
	minMeasured, maxMeasured = 250 * time.Millisecond, 2 * time.Second
)

// timeoutUntil leaves a quarter of the time for the read itself, or for another replica. The result is positive.
func timeoutUntil(deadline time.Time) time.Duration { return max(time.Until(deadline)/4*3, 1) }

// progress measures how fast a queue moves, while it is not empty.
type progress struct {
	since   time.Time
	permits int64 // granted since then
}

// timeFor estimates how long it takes to grant the wanted permits; 0 if that is unknown. It is optimistic, and assumes
// that the permits in use are about to be released.
func (p *progress) timeFor(now time.Time, wanted, used int64) time.Duration {
	elapsed := now.Sub(p.since)
	if elapsed < minMeasured {
		return 0
	}
	each := elapsed / time.Duration(max(p.permits+used, 1))
	if elapsed > maxMeasured {
		*p = progress{since: now.Add(-elapsed / 2), permits: p.permits / 2}
	}
	return each * time.Duration(wanted)
}

// overload remembers that a queue was too long.
type overload struct {
	timeout   time.Duration // the longest that was not enough
	confirmed time.Time     // when the queue was last too long
	until     time.Time     // when the overload ends, unless more waiters are refused
}

// confirm records that the queue is too long for a caller.
func (o *overload) confirm(now time.Time, timeout time.Duration) {
	if !now.Before(o.until) {
		o.timeout = 0
	}
	if timeout >= o.timeout/similarTimeout {
		*o = overload{timeout: max(o.timeout, timeout), confirmed: now, until: now.Add(overloadLasts)}
	}
}

// noteRefusal ignores a waiter that went first and was not shed: only the newer ones have kept it waiting.
func (o *overload) noteRefusal(now time.Time, w *waiter) {
	switch {
	case !w.wentFirst:
		o.confirm(now, w.timeout)
	case w.maxWait <= shedAfter:
		o.until = now.Add(overloadLasts)
	}
}

// affects reports whether a new waiter goes first.
func (o *overload) affects(now time.Time, timeout time.Duration) bool {
	return now.Before(o.until) && timeout > 0 && timeout/similarTimeout <= o.timeout
}

// maxWait returns when such a waiter is refused.
func (o *overload) maxWait(now time.Time, timeout time.Duration) time.Duration {
	if now.Sub(o.confirmed) < shedLasts {
		return min(timeout, shedAfter)
	}
	return timeout
}
