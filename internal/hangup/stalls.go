package hangup

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// tick is how often Stalls notes that the process runs. A gap of MinTimeout is a stall.
	tick = MinTimeout / 2
	// maxBacklogTime is how long the process may need after a stall to read what has waited in its sockets.
	maxBacklogTime = time.Second
	// settleTime is how long after a stall the process reads its sockets before it serves requests. A client's
	// hang-up waits behind its request, so it may not be visible at once.
	settleTime = 20 * time.Millisecond
)

// Stalls notices when the process has not run for a while, as in a paused container. Requests wait in their sockets
// meanwhile, and look new when they are read. The zero value knows of no stall.
type Stalls struct {
	ticks atomic.Pointer[ticks] // nil unless Run is running
}

// ticks is replaced, never edited.
type ticks struct {
	last         time.Time
	began, ended time.Time // the last stall
}

// at returns the state after a tick at the given time.
func (t *ticks) at(now time.Time) ticks {
	next := *t
	next.last = now

	// While a machine sleeps, only its wall clock advances. A step of that clock is harmless here.
	gap := max(now.Sub(t.last), now.Round(0).Sub(t.last.Round(0)))
	if gap > MinTimeout {
		next.ended = now
		if !t.hasBacklog(t.last) {
			next.began = now.Add(-gap)
		}
	}
	return next
}

// hasBacklog reports whether requests from the last stall may still be unread.
func (t *ticks) hasBacklog(now time.Time) bool {
	return now.Sub(t.ended) < min(t.ended.Sub(t.began), maxBacklogTime)
}

// Run watches the process until ctx ends.
func (s *Stalls) Run(ctx context.Context) {
	defer s.ticks.Store(nil)
	s.ticks.Store(&ticks{last: time.Now()})
	for range wait.Every(ctx, tick) {
		s.ticks.Store(new(s.ticks.Load().at(time.Now())))
	}
}

// Sent returns the earliest time at which a client may have sent a request that is read now. Right after a stall, it
// waits for a moment.
func (s *Stalls) Sent(now time.Time) time.Time {
	known := s.ticks.Load()
	if known == nil {
		return now
	}

	t := known.at(now) // Run may not have had its turn since the stall
	if !t.hasBacklog(now) {
		return now
	}
	time.Sleep(settleTime - now.Sub(t.ended))
	return t.began
}
