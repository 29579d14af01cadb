package codec

import "time"

// Pairs expire by their shard's time, so a point in time is stored as a TTL. Converting it back would be off by the
// latency of the write and the read. To return exactly the time that a client has named, its remainder is kept in
// the unused high bits of the TTL and of the stored expiry. The remainder has no effect on when a pair expires.

const (
	remainderShift = 44 // the lower bits have room for 557 years in ms
	remainderMask  = 1<<16 - 1
	// maxDeadlineDrift is how far a pair's real expiry may be from its deadline, for example after a restore, before
	// the deadline is no longer reported. It must be below half of remainderMask ms.
	maxDeadlineDrift = 10 * time.Second
)

// remainderOf returns the remainder of a Unix time in ms; 0 if there is none.
func remainderOf(deadline int64) uint16 {
	if deadline <= 0 {
		return 0
	}
	return uint16(1 + deadline%remainderMask)
}

// JoinRemainder combines a TTL or an expiry, in ms, with the remainder of a deadline.
func JoinRemainder(ms uint64, remainder uint16) uint64 {
	return ms | uint64(remainder)<<remainderShift
}

// SplitRemainder reverses JoinRemainder.
func SplitRemainder(joined uint64) (ms uint64, remainder uint16) {
	return joined &^ (remainderMask << remainderShift), uint16(joined >> remainderShift)
}

// DeadlineNear returns the Unix time in ms that has the remainder and is close to a pair's expiry, or 0 if there is none.
func DeadlineNear(expiry time.Time, remainder uint16) int64 {
	if remainder == 0 {
		return 0
	}
	earliest := expiry.Add(-maxDeadlineDrift).UnixMilli()
	after := (int64(remainder) - int64(remainderOf(earliest)) + remainderMask) % remainderMask
	if after > 2*maxDeadlineDrift.Milliseconds() {
		return 0
	}
	return earliest + after
}
