package requests

import (
	"sync"
	"time"

	"github.com/manykv/manykv/kv"
)

// refreshAfter is the age of the last answer, or of the last failure, at which a read asks the leader
// again.
const refreshAfter = time.Second

// freshness is what is known about the age of a replica's state.
type freshness struct {
	mu     sync.Mutex
	since  time.Time // the replica has applied all writes acknowledged before this time; zero: unknown
	next   time.Time // the same, once index is applied
	index  uint64
	failed time.Time // time of the last request without an answer
}

// noteAnswer records an answer: the confirmed index at a time. If the replica has applied the index of
// the previous answer, that one counts first: under steady writes the replica never reaches the
// newest.
func (f *freshness) noteAnswer(at time.Time, index, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.After(f.next) {
		f.useAnswer(applied)
		f.next, f.index = at, index
	}
}

// useAnswer uses the last answer if its index is applied. The caller holds mu.
func (f *freshness) useAnswer(applied uint64) {
	if applied >= f.index {
		f.since = f.next
	}
}

func (f *freshness) noteFailure() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed = time.Now()
}

// age returns the age of the state after an applied entry. It returns kv.AgeUnknown if no answer
// has confirmed a state since the replica was opened.
func (f *freshness) age(applied uint64) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.useAnswer(applied)
	if f.since.IsZero() {
		return kv.AgeUnknown
	}
	return time.Since(f.since)
}

// ask reports whether it is time to ask the leader.
func (f *freshness) ask() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Since(f.next) >= refreshAfter && time.Since(f.failed) >= refreshAfter
}
