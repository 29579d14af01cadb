package group

import "time"

// Callers who call in a loop return together from a shared run. Without a pause for them, the first would begin a
// run alone, and the others would miss it. But a pause only delays callers who arrive independently. So after each
// shared run, a Group counts how many calls arrive within MaxWait. It holds back runs only while the callers have
// lately been returning. That is a trait of the callers, so all keys share one score.

const (
	// inStepScore is the score from which runs wait. Each pause after which most callers have returned adds one.
	inStepScore = 3
	// maxScore lets callers who have long been in step miss a few pauses, each of which subtracts inStepScore.
	maxScore = 4 * inStepScore
)

// gathering is what a queue knows about the return of its callers.
type gathering struct {
	pause    *time.Timer // nil unless callers are expected
	pauseEnd time.Time   // the timer of an idle process may fire a millisecond later
	expected int         // the calls of the runs that have ended
	returned int         // the calls since then
}

// inStep reports whether runs follow one another, and wait for the callers of the previous one.
// The caller holds mu.
func (g *Group[K, In, Out]) inStep(q *queue[In, Out]) bool {
	return q.gathers && g.score >= inStepScore
}

// expect begins a pause for the callers of a run, or adds them to the current one. The caller holds mu.
func (g *Group[K, In, Out]) expect(key K, q *queue[In, Out], calls int) {
	q.expected += calls
	if q.pause != nil {
		return
	}
	length := g.MaxWait(key, 0)
	var pause *time.Timer
	pause = time.AfterFunc(length, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if q.pause == pause {
			g.endPause(q)
			g.advance(key, q)
		}
	})
	q.pause, q.pauseEnd = pause, time.Now().Add(length)
}

// noteCall counts a call, and ends the pause if that is over. The caller holds mu.
func (g *Group[K, In, Out]) noteCall(q *queue[In, Out]) {
	if q.pause == nil {
		return
	}
	late := time.Now().After(q.pauseEnd)
	if !late {
		q.returned++
	}
	if late || q.returned >= q.expected {
		g.endPause(q)
	}
}

func (g *Group[K, In, Out]) endPause(q *queue[In, Out]) {
	q.pause.Stop()
	if 2*q.returned > q.expected {
		g.score = min(g.score+1, maxScore)
	} else {
		g.score = max(g.score-inStepScore, 0)
	}
	q.gathering = gathering{}
}
