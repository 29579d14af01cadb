package space

import (
	"cmp"
	"math/bits"

	"github.com/manykv/manykv/coordinator"
)

const (
	// keptShare and maxKept give the default of the space that data may not use.
	keptShare, maxKept = 8, 8 << 30
	// minReserve lets an empty node start.
	minReserve = 4 << 20
	// maxSharedReserve limits the reserve file of nodes that share a disk. It holds maxFloor twice.
	maxSharedReserve = 256 << 20
	// maxFloor has room for the journal's next file, twice.
	maxFloor = 128 << 20
	// lowPercent is the share of a disk below which its room is worth a warning.
	lowPercent = 15
)

// limits divides the space that data may not use into two halves.
type limits struct {
	margin  int64 // stays free for compactions, deletions and writes in flight
	reserve int64 // the size of the reserve file
	largest int64 // the size to which that file may grow
}

// Margin returns the free space that a node can count on for its compactions. kept is the setting
// disk_reserve_bytes, or 0.
func Margin(diskBytes, kept int64) int64 {
	return cmp.Or(kept, min(diskBytes/keptShare, maxKept), maxKept) / 2 // a disk without a size counts as large
}

// SteadyJournal returns how many bytes a journal counts as. It grows to its limit and shrinks
// again, so counting half of that keeps the disk's state steady. Bytes beyond the limit count in
// full.
func SteadyJournal(size, live, limit, margin int64) int64 {
	excess := size - limit
	if live <= limit/2 { // it is being truncated, which first writes the live entries again
		excess -= live
	}
	return min(limit, margin)/2 + max(excess, 0)
}

// limitsFor returns the limits of a node with so many bytes of files. The reserve grows with them in powers of
// two, because a node with little data needs little space to start and compact.
//
// On a shared disk, only the file is smaller. The margin takes no space, all nodes count the same free bytes towards
// it, and a smaller one would shrink the journal and the store's levels, which slows writes.
func (c *Config) limitsFor(diskBytes, files int64) limits {
	margin := Margin(diskBytes, c.Kept)
	largest := margin
	if c.Shared && c.Kept == 0 {
		largest = min(margin, maxSharedReserve)
	}
	return limits{margin: margin, largest: largest, reserve: min(largest, 1<<bits.Len64(uint64(max(files, minReserve)-1)))}
}

// floor returns the free space that the node's own writes maintain by shrinking the reserve.
func (l limits) floor() int64 { return min(l.reserve, l.margin/2, maxFloor) }

// exhaustedBelow returns the room, which is negative, below which a disk is exhausted.
func (l limits) exhaustedBelow() int64 { return -l.margin / 2 }

// hysteresis returns the room that a disk must have to spare to leave a state. Without it, every
// compaction would change the state twice.
func (l limits) hysteresis() int64 { return l.margin / 4 }

// state returns the state of a disk that has so much room, which may be negative.
func (l limits) state(before coordinator.DiskState, room, diskBytes int64) coordinator.DiskState {
	below := func(limit int64, was bool) bool { return room < limit || was && room < limit+l.hysteresis() }
	switch {
	case below(l.exhaustedBelow(), before == coordinator.DiskExhausted):
		return coordinator.DiskExhausted
	case below(0, before.Full()):
		return coordinator.DiskFull
	case below(diskBytes/100*lowPercent, before == coordinator.DiskLow):
		return coordinator.DiskLow
	default:
		return coordinator.DiskOK
	}
}
