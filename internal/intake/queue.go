package intake

import (
	"container/list"
	"time"
)

// waiter is a request in a queue.
type waiter struct {
	since   time.Time
	element *list.Element // nil once it has left the queue
	verdict chan error    // receives nil for a turn, or ErrOverloaded; capacity 1
}

// queue has the waiting requests of a class.
//
// The length of the wait cannot tell an overload from many patient callers, and HTTP and Redis clients send no deadlines.
// But callers that await their answers return only as fast as they are served. So the queue watches whether it grows.
type queue struct {
	waiters list.List // of *waiter, oldest first
	trend
}

// trend is what a queue has measured since it was last empty.
type trend struct {
	periodBegan    time.Time
	arrived, begun int // requests in this period
	stored         int // by how much the class's requests in the store have increased in this period
	capacity       int // requests begun in the last period

	growing    int  // periods in a row in which the queue grew
	excess     int  // arrivals beyond those begun, since the queue was last steady
	burst      int  // the greatest growth in one period since then
	overloaded bool // it has refused requests since then
}

func (q *queue) push(now time.Time) *waiter {
	if q.periodBegan.IsZero() {
		q.trend = trend{periodBegan: now}
	}
	q.arrived++
	w := &waiter{since: now, verdict: make(chan error, 1)}
	w.element = q.waiters.PushBack(w)
	return w
}

// remove reports whether w was still in the queue.
func (q *queue) remove(w *waiter) bool {
	if w.element == nil {
		return false
	}
	q.waiters.Remove(w.element)
	w.element = nil
	return true
}

// pop removes the request that begins next. In order, a queue that outgrows the callers' time limits would serve only
// those that are about to give up. So the newest goes first once it has grown by half a period's work, and not
// in a single burst.
func (q *queue) pop() *waiter {
	if (q.growing > 1 || q.overloaded) && q.excess > max(q.capacity/2, minBacklog) {
		return q.take(q.waiters.Back())
	}
	return q.take(q.waiters.Front())
}

func (q *queue) take(e *list.Element) *waiter {
	w := e.Value.(*waiter)
	q.remove(w)
	return w
}

// review ends the period if it is over, and refuses the oldest requests of a queue that keeps growing.
func (q *queue) review(now time.Time) {
	drains := false
	if now.Sub(q.periodBegan) >= period {
		drains = q.endPeriod(now)
	}
	refuses := q.keepsGrowing() || drains && q.overloaded // the overload has ended during a proof of growth
	for refuses && q.waiters.Len() > max(q.capacity, minBacklog) {
		q.overloaded = true
		q.take(q.waiters.Front()).verdict <- ErrOverloaded
	}
}

// keepsGrowing reports whether the growth is more than one burst and a few periods of noise.
func (t *trend) keepsGrowing() bool {
	return t.growing >= refuseAfter && (t.overloaded || t.excess-t.burst > t.capacity/2)
}

// endPeriod begins the next period, and reports whether the queue drains.
func (t *trend) endPeriod(now time.Time) (drains bool) {
	switch growth := t.arrived - t.begun + t.stored; {
	case growth > t.begun/growthShare:
		t.growing = (t.growing + 1) % (refuseAfter + refuseFor)
		t.excess, t.burst = t.excess+growth, max(t.burst, growth)
	case -growth > t.begun/drainShare: // new requests still overtake what an overload has left behind
		t.growing, drains = 0, true
	default:
		t.growing, t.excess, t.burst, t.overloaded = 0, 0, 0, false
	}
	*t = trend{periodBegan: now, capacity: t.begun, growing: t.growing, excess: t.excess, burst: t.burst, overloaded: t.overloaded}
	return drains
}
