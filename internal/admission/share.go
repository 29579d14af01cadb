package admission

import (
	"slices"
	"time"
)

// This file divides the node's window for large proposals among its shards.

// minTurns is how many turns may overlap whatever they cost, so that one stuck shard delays no other.
const minTurns = 2

// turn lets a shard have one round in Raft that exceeds its share of the window.
type turn struct {
	queue *Queue
	cost  int64
}

// requestTurn puts a shard in line, unless it is there, and reports whether its turn has come.
func (s *Scheduler) requestTurn(q *Queue, cost int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.positionOf(q) < 0 {
		s.turns = append(s.turns, turn{q, cost})
		s.grantTurns(q)
	}
	return s.positionOf(q) < s.granted
}

// endTurn removes a shard from the line, whether or not its turn has come.
func (s *Scheduler) endTurn(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.positionOf(q)
	if i < 0 {
		return
	}
	if i < s.granted {
		s.granted--
	}
	s.turns = slices.Delete(s.turns, i, i+1)
	s.grantTurns(q)
}

// positionOf returns a shard's place in the line, or -1. The caller holds mu.
func (s *Scheduler) positionOf(q *Queue) int {
	return slices.IndexFunc(s.turns, func(t turn) bool { return t.queue == q })
}

// grantTurns grants the turns that fit the window. The caller holds mu, and the lock of its queue.
func (s *Scheduler) grantTurns(caller *Queue) {
	room := s.largeWindow.get(time.Now())
	for i, t := range s.turns {
		room -= t.cost
		if i < s.granted {
			continue
		}
		if i >= minTurns && room < 0 {
			return
		}
		s.granted++
		if t.queue != caller {
			go t.queue.wake() // no goroutine may lock two queues
		}
	}
}

func (q *Queue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule()
}

// fits reports whether a class may add some cost to Raft. If not, the end of a round or the
// beginning of a turn will schedule the queue again. The caller holds mu.
func (q *Queue) fits(now time.Time, class Class, cost int64) bool {
	switch inFlight := q.classes[class].inFlight; {
	case inFlight+cost <= q.scheduler.window(now, class, q.commit.get(now)):
		return true
	case inFlight > 0:
		return false
	case class != Large || q.stall.overdue(now):
		return true
	}
	q.inLine = true
	return q.scheduler.requestTurn(q, cost)
}

// leaveLine ends the shard's turn, or its wait for one. The caller holds mu.
func (q *Queue) leaveLine() {
	if q.inLine {
		q.inLine = false
		q.scheduler.endTurn(q)
	}
}

// updateShare tells the scheduler whether the shard needs a share of the window. The caller holds mu.
func (q *Queue) updateShare(now time.Time) {
	hasLarge := !q.classes[Large].idle()
	sharing := (hasLarge || !q.classes[deferred].idle()) && !q.closed && !q.stall.overdue(now)
	switch {
	case sharing && !q.sharing:
		q.scheduler.sharers.Add(1)
	case !sharing && q.sharing:
		q.scheduler.sharers.Add(-1)
	}
	q.sharing = sharing
	if !sharing || !hasLarge {
		q.leaveLine()
	}
	if sharing && !q.timerSet {
		q.timerSet = true
		time.AfterFunc(overdueTime-q.stall.elapsed(now), q.yieldIfOverdue)
	}
}

// yieldIfOverdue gives up what other shards may need: the share, the turn, and the memory of the
// newest large proposals beyond the cap. Their coordinators resend them.
func (q *Queue) yieldIfOverdue() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for class := Large; class < classes; class++ {
		for c := &q.classes[class]; c.first() != nil && q.overdueAtCap(now); {
			p := c.last()
			if p.taken == 0 {
				p.refusal = errOverdue
			}
			q.dequeue(p)
		}
	}
	q.timerSet = false
	q.updateShare(now)
	q.schedule()
}
