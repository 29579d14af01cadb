package background

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A histogram's bins grow from firstBin by a factor of 2 every binsPerDoubling, which covers 16 s.
	firstBin, binsPerDoubling, bins = 250 * time.Microsecond, 4, 64
	// tailShare: the tail latency of an interval is what one in this many calls exceeds.
	tailShare = 50

	// Calls are slow if their tail latency exceeds the usual one by both slowFactor and slowMargin.
	slowFactor, slowMargin = 6, 7 * time.Millisecond
	// A write shares its round with bulk writes, so its margin also includes roundFactor times its own Work.
	roundFactor = 32
	// ordinaryWork is the Work up to which the size of a call does not matter: about 200 small pairs.
	ordinaryWork = time.Millisecond
	// The usual latency is the median of the last baselineSamples calm intervals. Until there are
	// minSamples, every interval counts.
	baselineSamples, minSamples = 32, 4
)

// The signals whose latency sets the limit.
const (
	reads = iota
	writes
	timers // how late they fire; calls that wait in their sockets meanwhile are late by as much, unnoticed
	signals
)

// Work estimates how long a worker takes to store or to read so many keys and bytes, without any flush.
func Work(keys int, bytes int64) time.Duration {
	const perKey, perByte = 2 * time.Microsecond, 10 * time.Nanosecond
	return time.Duration(keys)*perKey + time.Duration(bytes)*perByte
}

// histogram counts latencies. It is safe for concurrent use.
type histogram [bins]atomic.Uint32

func (h *histogram) add(took time.Duration) {
	bin := 0
	if took > firstBin {
		bin = min(int(math.Ceil(binsPerDoubling*math.Log2(float64(took)/float64(firstBin)))), bins-1)
	}
	h[bin].Add(1)
}

// takeTail empties the histogram, and returns its tail latency, or 0 if it was empty.
func (h *histogram) takeTail() time.Duration {
	var counts [bins]uint32
	var total, slower uint32
	for bin := range h {
		counts[bin] = h[bin].Swap(0)
		total += counts[bin]
	}
	for bin, count := range slices.Backward(counts[:]) {
		slower += count
		if slower > total/tailShare {
			return time.Duration(float64(firstBin) * math.Exp2(float64(bin)/binsPerDoubling))
		}
	}
	return 0
}

// baseline learns the usual tail latency of one kind of call.
type baseline struct {
	tails [baselineSamples]time.Duration
	count int
}

// strain returns an interval's tail latency as a fraction of what is tolerable, and learns from calm intervals.
func (b *baseline) strain(tail, margin time.Duration, calm bool) float64 {
	if tail == 0 {
		return 0
	}
	if calm || b.count < minSamples {
		b.tails[b.count%baselineSamples] = tail
		b.count++
	}
	sorted := slices.Sorted(slices.Values(b.tails[:min(b.count, baselineSamples)]))
	usual := sorted[(len(sorted)-1)/2]
	return float64(tail) / float64(max(slowFactor*usual, usual+margin))
}
