package memory

import (
	"runtime/metrics"
	"sync/atomic"
)

// tightPercent is the share of the heap's limit from which live data leaves the collector too little
// room. A node under ordinary load stays below it.
const tightPercent = 65

// heapLimit is global because the heap is. 0 means that budgets ignore the heap.
var heapLimit atomic.Int64

// SetHeapLimit makes all budgets of the process admit only half as much while live data approaches this
// limit. Budgets are sized so that any of them can be full, but not all at once: what they admit is
// copied several times, and Go's limit cannot free live data.
func SetHeapLimit(bytes int64) { heapLimit.Store(bytes) }

// heapIsTight reports whether the last garbage collection found too much live data.
func heapIsTight() bool {
	limit := heapLimit.Load()
	if limit == 0 {
		return false
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int64(live[0].Value.Uint64()) > limit/100*tightPercent
}
