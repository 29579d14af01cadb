package route

import "time"

// A write waits for the nodes' disks, which a client cannot measure. So the time that a node gets to answer follows the
// time that recent attempts took. Like TCP's retransmission time-out, it doubles when an attempt is cut off, and stays
// there for later calls until attempts succeed sooner.

// patienceDecay: each quicker success lowers the remembered time by 1/patienceDecay. Commits on the same disk vary severalfold.
const patienceDecay = 8

// Patience extends the limit of an attempt that may wait for a commit. It only doubles it: a slightly longer attempt
// would rarely succeed where the usual one fails, and would leave less of a call's deadline to the next.
func (r *Router) Patience(limit time.Duration) time.Duration {
	for slow := time.Duration(r.slowAttempt.Load()); limit < 2*slow; {
		limit *= 2
	}
	return limit
}

// NoteAttempt records how long such an attempt took. A quick failure says nothing about the disks.
func (r *Router) NoteAttempt(took time.Duration, succeeded bool) {
	before := time.Duration(r.slowAttempt.Load())
	after := before
	if succeeded {
		after -= before / patienceDecay
	}

	after = max(after, took)
	if after < r.AttemptTimeout/2 { // too short to extend any limit, so that most calls need not write to shared memory
		after = 0
	}
	if after != before {
		r.slowAttempt.Store(int64(after))
	}
}
