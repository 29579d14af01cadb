package health

import (
	"maps"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// Few shards with one leader are the cheapest arrangement, but it has two limits. One goroutine applies each shard's
// entries, and one node sends them all. This file says when a node has reached either.

const (
	// maxApplying is the share of the time that a shard may spend on applying. Callers wait for it in turns with the
	// rest of a Raft round, so it limits their rate long before it takes all the time.
	maxApplying = 0.5
	// maxBacklog is the share of the time in which entries may wait for the network.
	maxBacklog = 0.6
	// Congestion ends once the node's traffic has been this many times lower for calmReports. Leading all shards again
	// at most triples it.
	reliefFactor, calmReports = 4, 60
)

// saturatedShards returns the shards whose applying was the limit in all but one of a window's samples, sorted.
func saturatedShards(samples []Sample) (saturated []sharding.Shard) {
	for _, s := range slices.Sorted(maps.Keys(samples[len(samples)-1].Applying)) {
		busy := 0
		for _, sample := range samples {
			if sample.Applying[s] >= maxApplying {
				busy++
			}
		}
		if busy >= windowSamples-1 {
			saturated = append(saturated, s)
		}
	}
	return saturated
}

// Saturated returns the shards that would apply more if they were split, because their leaders have idle cores.
func (r Reports) Saturated() (shards []sharding.Shard) {
	for _, report := range r {
		if report.Work.Cores < saturation*report.Work.MaxCores && report.Processor.High < contendedWait.Seconds() {
			shards = append(shards, report.Saturated...)
		}
	}
	return shards
}

// Congestion follows whether a node's network limits what it can lead. The zero value is ready for use.
type Congestion struct {
	limit float64 // the traffic at which it did, in bytes per second; 0 if there is no congestion
	calm  int     // the reports in a row with far less traffic
}

// Observe takes the node's next report. It returns true until the load has fallen, not just until the node is relieved.
func (c *Congestion) Observe(r *Report) (congested bool) {
	switch {
	case r.Backlog >= maxBacklog && r.Processor.High < contendedWait.Seconds(): // otherwise entries may be waiting for a processor
		c.limit, c.calm = max(c.limit, r.Work.NetBytes), 0
	case reliefFactor*r.Work.NetBytes >= c.limit:
		c.calm = 0
	default:
		c.calm++
		if c.calm >= calmReports {
			*c = Congestion{}
		}
	}
	return c.limit > 0
}

// MayBeCongested reports whether a node has enough traffic for that. With less, a backlog means that its link is faulty.
func (r *Report) MayBeCongested() bool { return r != nil && r.Work.NetBytes >= minNetBytes }
