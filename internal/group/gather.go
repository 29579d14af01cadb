package group

import (
	"slices"
	"time"
)

// Callers who call in a loop return together from a shared run. Without a pause for them, the first would begin a
// run alone, and the others would miss it. But a pause only delays callers who arrive independently. So after each
// shared run, a Group counts how many callers return within MaxWait. It holds back runs only while they have
// lately been returning.
//
// A caller may have calls for several keys, and returns only when all of them have run. So all keys that gather
// keep in step together. With a pause for each key, two sets of callers could wait for each other at different keys.

const (
	// inStepScore is the score from which runs wait. Each pause after which most callers have returned adds one.
	inStepScore = 3
	// maxScore lets callers who have long been in step miss a few pauses, each of which subtracts inStepScore.
	maxScore = 4 * inStepScore
	// callerWeight is what the calls of one caller weigh together.
	callerWeight = 1 << 20
)

// Caller makes calls with different keys at the same time, and waits for all of them.
type Caller struct {
	Calls int // the number of these calls

	due time.Time // when the longest MaxWait of its calls ends; guarded by Group.mu
}

// weight returns the weight of one of its calls, or 0 without a caller.
func (c *Caller) weight() int {
	if c == nil {
		return 0
	}
	return callerWeight / c.Calls
}

// mayWait records that one of its calls may wait for some time. Since the caller needs all of them, the others may too.
func (c *Caller) mayWait(limit time.Duration) {
	if due := time.Now().Add(limit); due.After(c.due) {
		c.due = due
	}
}

// firstDue returns until when all callers of a waiting run may wait.
func (r *run[In, Out]) firstDue() time.Time {
	first := slices.MinFunc(r.calls, func(a, b *call[In, Out]) int { return a.caller.due.Compare(b.caller.due) })
	return first.caller.due
}

// gathering is what a Group knows about the runs that gather, and about the return of their callers.
type gathering struct {
	score   int     // how reliably callers return after shared runs; see inStepScore
	awaited int     // the runs in progress that waiting calls wait for
	age     int     // incremented when calls stop waiting for these runs
	waiting int     // the runs that have not begun
	opener  *Caller // the caller who began these runs alone; its other calls don't wait for them

	expected int           // the weight of the calls whose runs have ended
	returned int           // the weight of the calls since the first of these runs ended
	slack    int           // the weight that rounding may have lost
	shared   bool          // set if these runs had several callers, or others waited for them
	length   time.Duration // the longest MaxWait of these runs
	pause    *time.Timer   // nil unless callers are expected
	pauseEnd time.Time     // the timer of an idle process may fire a millisecond later
}

// inStep reports whether runs follow one another, and wait for the callers of the previous ones.
func (s *gathering) inStep() bool { return s.score >= inStepScore }

// idle reports whether calls that are in step have nothing to wait for.
func (s *gathering) idle() bool { return s.pause == nil && s.awaited == 0 }

func (s *gathering) allReturned() bool { return s.returned+s.slack >= s.expected }

// noteCall counts a call, and ends the pause if that is over.
func (s *gathering) noteCall(c *Caller) (pauseEnded bool) {
	paused := s.pause != nil
	switch {
	case s.pause != nil && time.Now().After(s.pauseEnd):
		s.endPause()
	case s.idle():
		s.forgetCallers()
	case s.expected > 0:
		s.returned += c.weight()
		s.slack = c.weight() / 2
		if s.pause != nil && s.allReturned() {
			s.endPause()
		}
	}
	if s.idle() && s.waiting == 0 {
		s.opener = c
	}
	return paused && s.pause == nil
}

// noteEnd counts the end of a run.
func (s *gathering) noteEnd(t ticket) {
	if t.awaited && t.gatheringAge == s.age {
		s.awaited--
	}
	if s.awaited == 0 {
		s.opener = nil
	}
}

// endPause scores the return of the callers.
func (s *gathering) endPause() {
	if s.pause != nil {
		s.pause.Stop()
	}
	if 2*s.returned > s.expected {
		s.score = min(s.score+1, maxScore)
	} else {
		s.score = max(s.score-inStepScore, 0)
	}
	s.pause = nil
	s.forgetCallers()
}

func (s *gathering) forgetCallers() {
	s.expected, s.returned, s.slack = 0, 0, 0
	s.shared, s.length = false, 0
}

// expect begins a pause for the callers of a run that has ended, or adds them to the current one. Callers who are in
// step get their pause after the last run. The caller holds mu.
func (g *Group[K, In, Out]) expect(key K, t ticket) {
	s := &g.gathering
	if !s.inStep() && !s.shared { // callers of unshared runs say nothing about the return of others
		s.forgetCallers()
	}
	s.expected += t.weight
	s.shared = s.shared || t.calls > 1 || s.waiting > 0
	if !s.shared || s.pause != nil {
		return
	}
	s.length = max(s.length, g.MaxWait(key, 0))
	if s.inStep() && s.awaited > 0 {
		return
	}
	if s.allReturned() {
		s.endPause()
		return
	}
	var pause *time.Timer
	pause = time.AfterFunc(s.length, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if s.pause == pause {
			s.endPause()
			g.beginGathered()
		}
	})
	s.pause, s.pauseEnd = pause, time.Now().Add(s.length)
}

// beginGathered begins the waiting runs of all keys that gather, as far as they have room. The caller holds mu.
func (g *Group[K, In, Out]) beginGathered() {
	s := &g.gathering
	if s.waiting == 0 || s.inStep() && !s.idle() {
		return
	}
	for key, q := range g.queues {
		if q.gathers && q.next != nil && (g.inStep(q) || g.hasRoom(key, q, nil)) {
			g.begin(key, q)
		}
	}
}

// stopWaiting begins the waiting runs without regard to those in progress and their callers. A key whose runs outlast
// this twice falls out of step. The caller holds mu.
func (g *Group[K, In, Out]) stopWaiting() {
	for _, q := range g.queues {
		if g.inStep(q) {
			q.stalled = q.running > q.awaited
			q.age++
			q.awaited = 0
		}
	}
	s := &g.gathering
	s.age++
	s.awaited, s.opener = 0, nil
	if s.pause != nil {
		s.endPause()
	}
	g.beginGathered()
}
