package admission

import (
	"time"

	"github.com/manykv/manykv/internal/background"
)

// This file holds writes back until the replicas can store them, and paces bulk writes beside a service.

const (
	// holdPoll is how often a queue that holds writes back asks whether they may continue.
	holdPoll = 2 * time.Millisecond
	// bulkWindow replaces the windows for bulk writes beside a service, whose calls wait for everything that is in Raft.
	bulkWindow = 128 << 10
	// followerHold is the longest wait for a follower. Bulk writes then ignore followers for as long, so a slow one halves their rate at worst.
	followerHold = time.Second
	// paceShare is the fraction of its request's time after which a write is no longer paced. So pacing makes no call fail, even
	// if its callers cannot slow down.
	paceShare = 4
)

// Pressure says how close a shard's replicas are to waiting for their disks while they apply entries. The zero value is none.
type Pressure struct {
	Full          bool    // the leader's store has no room
	Tight         bool    // it has room only for light writes
	BulkRate      float64 // if positive, the bytes per second of bulk writes that it can take
	FollowerTight bool    // a healthy follower's store is under pressure
}

// holding is the state of Queue.holds.
type holding struct {
	bulkInFlight int64     // the cost of the bulk writes in Raft
	storeDue     time.Time // when Pressure.BulkRate allows the next ones
	budgetDue    time.Time // when the background budget does
	followerAt   time.Time // when the last wait for a follower began
	full         bool      // Pressure.Full has started the stall clock
	polling      bool      // poll will run
}

// holds reports whether a proposal must wait, whatever its window allows. If so, the queue will be scheduled again. The caller holds mu.
func (q *Queue) holds(now time.Time, p *proposal) bool {
	h, pressure := &q.holding, q.log.Pressure()
	held := pressure.Full
	if p.flow.bulk && !held {
		held = pressure.Tight || now.Before(h.storeDue) || q.paces(now, p, pressure)
	}
	if !held {
		return false
	}
	if pressure.Full {
		h.full = true
		q.stall.start(now)
	}
	if p.flow.bulk && !h.polling {
		q.scheduler.usages.noteHeld(p.bucket, now, now.Add(2*holdPoll)) // timers fire late
	}
	q.pollSoon()
	return true
}

// paces reports whether a bulk proposal must wait for the sake of a service. The caller holds mu.
func (q *Queue) paces(now time.Time, p *proposal, pressure Pressure) bool {
	if !q.scheduler.background.Protecting() {
		return false
	}
	h := &q.holding
	if h.bulkInFlight >= bulkWindow*int64(overlap(q.commit.get(now))) && !p.hasUsed(now, paceShare/2) {
		return true
	}
	return (now.Before(h.budgetDue) || h.awaitsFollower(now, pressure)) && !p.hasUsed(now, paceShare)
}

func (h *holding) awaitsFollower(now time.Time, pressure Pressure) bool {
	if pressure.FollowerTight && now.Sub(h.followerAt) >= 2*followerHold {
		h.followerAt = now
	}
	return pressure.FollowerTight && now.Sub(h.followerAt) < followerHold
}

// pollSoon needs mu.
func (q *Queue) pollSoon() {
	if !q.holding.polling && !q.closed {
		q.holding.polling = true
		time.AfterFunc(holdPoll, q.poll)
	}
}

func (q *Queue) poll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	h := &q.holding
	h.polling = false
	if h.full && !q.log.Pressure().Full {
		h.full = false
		q.resetStallIfIdle()
	}
	q.schedule()
	if h.full { // a stalled queue gets no proposal that would notice the end
		q.pollSoon()
	}
}

// chargeBulk delays the bulk writes after a round, according to those in it. The caller holds mu.
func (q *Queue) chargeBulk(r *round) {
	if r.bulkCost == 0 {
		return
	}
	q.holding.budgetDue = r.began.Add(q.scheduler.background.Charge(background.BulkWrites, r.bulkWork))
	if rate := q.log.Pressure().BulkRate; rate > 0 {
		q.holding.storeDue = r.began.Add(time.Duration(min(float64(r.bulkCost)/rate, 1) * float64(time.Second)))
	}
}

// AdmitsBulk reports whether the replicas have room for bulk work that the leader proposes itself.
func (q *Queue) AdmitsBulk() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	pressure := q.log.Pressure()
	if pressure.Full || pressure.Tight {
		return false
	}
	return !q.scheduler.background.Protecting() || !q.holding.awaitsFollower(time.Now(), pressure)
}

// BulkBacklog returns the cost of the bulk writes that are waiting.
func (s *Scheduler) BulkBacklog() int64 { return s.bulkQueued.Load() }
