package valuecache

import "sync/atomic"

// A slot of an index is 0 if it is empty, and otherwise
//
//	tag 24 bits · occupied 1 bit · read 1 bit · the entry's offset ÷ alignment 38 bits
//
// The tag is the top of the key's hash. It determines the slot's home, so an index grows without
// looking at entries.
const (
	placeBits = 38
	placeMask = 1<<placeBits - 1
	readBit   = 1 << placeBits // the pair was read since the eviction hand last passed
	occupied  = readBit << 1
	tagShift  = placeBits + 2
	slotBytes = 8

	// minSlots is the size of a new index: one line of the processor's cache.
	minSlots = 8
)

func offsetOf(slot uint64) int { return int(slot&placeMask) * alignment }

func withOffset(slot uint64, offset int) uint64 { return slot&^placeMask | uint64(offset/alignment) }

// index is a hash table with linear probing. Readers share it and set read bits, so they access
// slots atomically; all other changes need the table's exclusive lock.
type index struct {
	slots []uint64
	count int
}

// home returns the first position for a hash, or for a slot with its tag.
func (x *index) home(hash uint64) int {
	return int((hash >> tagShift) * uint64(len(x.slots)) >> (64 - tagShift))
}

func (x *index) next(at int) int {
	at++
	if at == len(x.slots) {
		return 0
	}
	return at
}

// match returns the first slot from a position on that has the hash's tag, or 0 if an empty one comes
// first. The index must have slots.
func (x *index) match(hash uint64, from int) (at int, slot uint64) {
	for at = from; ; at = x.next(at) {
		slot = atomic.LoadUint64(&x.slots[at])
		if slot == 0 || slot>>tagShift == hash>>tagShift {
			return at, slot
		}
	}
}

// locate returns the position of the slot for an entry that is alive.
func (x *index) locate(hash uint64, offset int) int {
	for at, slot := x.match(hash, x.home(hash)); ; at, slot = x.match(hash, x.next(at)) {
		if slot == 0 {
			panic("valuecache: an entry is missing from its index") // only remove clears slots, and it kills their entries
		}
		if offsetOf(slot) == offset {
			return at
		}
	}
}

// insert adds a slot. The index must not be overloaded.
func (x *index) insert(slot uint64) {
	at := x.home(slot)
	for x.slots[at] != 0 {
		at = x.next(at)
	}
	x.slots[at] = slot
	x.count++
}

// delete empties a position, and moves later slots into the gap if lookups would otherwise stop before them.
func (x *index) delete(gap int) {
	for at := x.next(gap); x.slots[at] != 0; at = x.next(at) {
		if x.distance(x.home(x.slots[at]), at) >= x.distance(gap, at) {
			x.slots[gap], gap = x.slots[at], at
		}
	}
	x.slots[gap] = 0
	x.count--
}

func (x *index) distance(from, to int) int {
	if to < from {
		return to - from + len(x.slots)
	}
	return to - from
}

// overloaded reports whether another slot would fill more than four fifths of the index.
func (x *index) overloaded() bool { return (x.count+1)*5 > len(x.slots)*4 }

// sparse reports whether the index should shrink.
func (x *index) sparse() bool { return len(x.slots) >= 2*minSlots && x.count*4 < len(x.slots) }

func (x *index) resize(slots int) {
	old := x.slots
	x.slots, x.count = make([]uint64, slots), 0
	for _, slot := range old {
		if slot != 0 {
			x.insert(slot)
		}
	}
}
