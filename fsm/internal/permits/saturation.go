package permits

import "time"

// The disk is saturated when reads have had to wait for saturatedAfter, without a gap of maxStreakGap.
const saturatedAfter, maxStreakGap = 5 * time.Second, 2 * time.Second

// streak is a series of events without a long gap.
type streak struct{ first, last time.Time }

func (s *streak) extend(now time.Time) {
	if now.Sub(s.last) >= maxStreakGap {
		s.first = now
	}
	s.last = now
}

// Saturated reports whether reads have been queueing for several seconds.
func (l *Limiter) Saturated() bool {
	g := l.permits
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.queued.last) < maxStreakGap && g.queued.last.Sub(g.queued.first) >= saturatedAfter
}
