package memory

import (
	"math"
	"runtime/metrics"
	"time"
)

const (
	// garbageShare is the room for garbage, as a fraction of the live data. Most of that data has no
	// pointers, so frequent collections are cheap.
	garbageShare = 4
	// minGarbage is the room for garbage in a small heap.
	minGarbage = 64 << 20
	// minHeapShare is the fraction of the account that the heap keeps, however much is used outside it.
	minHeapShare = 8
	// copies is how many bytes of the heap one reserved byte can cause: a write is received, logged and applied.
	copies = 4
	// reserveAhead is how much the budgets can always reserve without waiting for the borrower. Until the
	// next review, that takes half of the room for garbage.
	reserveAhead = minGarbage / 2 / copies
	// loanAhead is how much the borrower can grow between two reviews. The heap keeps the rest for garbage.
	loanAhead = 96 << 20
	// loanUnit keeps small changes of the heap from evicting anything.
	loanUnit = 16 << 20
	// peakLasts is how long the heap keeps what it has needed, at least. Bursts tend to repeat, and
	// filling a cache again has its cost.
	peakLasts = 5 * time.Second
	// idleCollections is how many garbage collections show what an idle heap needs: pools survive one.
	idleCollections = 2
)

// heapUse describes the memory of Go's runtime.
type heapUse struct {
	live     int64 // found by the last garbage collection
	overhead int64 // stacks, metadata and fragmentation
	mapped   int64 // everything that it has not returned to the operating system
	cycles   int64 // garbage collections that the runtime has started by itself
}

func readHeap() heapUse {
	samples := [...]metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/gc/cycles/automatic:gc-cycles"},
	}
	metrics.Read(samples[:])
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	live, total, released, objects, free := value(0), value(1), value(2), value(3), value(4)
	return heapUse{live: live, overhead: total - released - objects - free, mapped: total - released, cycles: value(5)}
}

// need returns the memory limit that Go needs while the budgets have reserved some bytes.
func (h heapUse) need(reserved int64) int64 {
	return h.overhead + h.live + max(h.live/garbageShare, minGarbage) + copies*reserved
}

// recentPeak is the greatest size in the current period of peakLasts and in the one before.
type recentPeak struct{ current, previous int64 }

// record adds a size and returns the peak.
func (p *recentPeak) record(bytes int64) int64 {
	p.current = max(p.current, bytes)
	return max(p.current, p.previous)
}

func (p *recentPeak) beginPeriod() { *p = recentPeak{previous: p.current} }

// loanPolicy divides an account between the heap and the borrower.
type loanPolicy struct {
	total   int64
	need    recentPeak // of heapUse.need
	offHeap recentPeak // of the memory outside the heap, which can grow faster than Go shrinks
	since   time.Time  // when the current period began

	cycles int64 // heapUse.cycles when the current period began
	idle   int   // periods in a row without a cycle
}

// division is a decision of a loanPolicy.
type division struct {
	heapLimit, loan int64
	available       int64 // the loan that a full borrower would get
	covered         int64 // the reservations for which heapLimit suffices
	collect         bool  // the live data is out of date, and the borrower wants more
}

// review returns the next division. offHeap and borrowed describe the Borrower.
func (p *loanPolicy) review(now time.Time, heap heapUse, offHeap, reserved, borrowed int64) division {
	outdated := false
	if now.Sub(p.since) >= peakLasts {
		outdated = p.beginPeriod(now, heap)
	}
	total := max(p.total-inLoanUnits(offHeap+loanUnit-1), p.total/minHeapShare)
	spare := total - p.need.record(heap.need(reserved))
	offered := inLoanUnits(min(spare, borrowed+loanAhead))
	d := division{heapLimit: total - offered, available: inLoanUnits(spare), covered: math.MaxInt64}
	// Go needs a while to shrink to a lower limit, and it often exceeds its limit slightly.
	d.loan = min(offered, inLoanUnits(total-heap.mapped+loanUnit))
	d.collect = outdated && borrowed+loanUnit/2 > d.loan
	if offered > 0 {
		d.covered = reserveAhead + (d.heapLimit-heap.need(0))/copies
	}
	return d
}

// beginPeriod reports whether the heap has just become idle. Its last collection may then have seen a burst.
func (p *loanPolicy) beginPeriod(now time.Time, heap heapUse) (outdated bool) {
	p.since = now
	p.need.beginPeriod()
	p.offHeap.beginPeriod()
	if heap.cycles != p.cycles {
		p.cycles, p.idle = heap.cycles, 0
		return false
	}
	p.idle++
	return p.idle <= idleCollections
}

func inLoanUnits(bytes int64) int64 { return max(bytes, 0) / loanUnit * loanUnit }
