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
	// copies is how many bytes of the heap one reserved byte can cause: a write is received, logged and applied.
	copies = 4
	// reserveAhead is how much the budgets can always reserve without waiting for the borrower.
	reserveAhead = 16 << 20
	// loanAhead is how much the borrower can grow between two reviews. The heap keeps the rest for garbage.
	loanAhead = 96 << 20
	// loanUnit keeps small changes of the heap from evicting anything.
	loanUnit = 16 << 20
	// peakLasts is how long the heap keeps what it has needed, at least. Bursts tend to repeat, and
	// filling a cache again has its cost.
	peakLasts = 5 * time.Second
)

// heapUse describes the memory of Go's runtime.
type heapUse struct {
	live     int64 // found by the last garbage collection
	overhead int64 // stacks, metadata and fragmentation
	mapped   int64 // everything that it has not returned to the operating system
}

func readHeap() heapUse {
	samples := [...]metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(samples[:])
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	live, total, released, objects, free := value(0), value(1), value(2), value(3), value(4)
	return heapUse{live: live, overhead: total - released - objects - free, mapped: total - released}
}

// need returns the memory limit that Go needs while the budgets have reserved some bytes.
func (h heapUse) need(reserved int64) int64 {
	return h.overhead + h.live + h.live/garbageShare + copies*(reserved+reserveAhead)
}

// loanPolicy divides an account between the heap and the borrower.
type loanPolicy struct {
	total int64
	peaks [2]int64  // the heap's greatest needs in the current period of peakLasts, and in the one before
	since time.Time // when the current period began
}

// division is a decision of a loanPolicy.
type division struct {
	heapLimit, loan int64
	available       int64 // the loan that a full borrower would get
	covered         int64 // the reservations for which heapLimit suffices
}

func (p *loanPolicy) review(now time.Time, heap heapUse, reserved, borrowed int64) division {
	if now.Sub(p.since) >= peakLasts {
		p.peaks, p.since = [2]int64{0, p.peaks[0]}, now
	}
	p.peaks[0] = max(p.peaks[0], heap.need(reserved))
	spare := p.total - max(p.peaks[0], p.peaks[1])
	offered := inLoanUnits(min(spare, borrowed+loanAhead))
	d := division{heapLimit: p.total - offered, available: inLoanUnits(spare), covered: math.MaxInt64}
	// Go needs a while to shrink to a lower limit, and it often exceeds its limit slightly.
	d.loan = min(offered, inLoanUnits(p.total-heap.mapped+loanUnit))
	if offered > 0 {
		d.covered = reserveAhead + (d.heapLimit-heap.need(0))/copies
	}
	return d
}

func inLoanUnits(bytes int64) int64 { return max(bytes, 0) / loanUnit * loanUnit }
