// Package numbering chooses the numbers that running programs keep: the IDs of clusters and buckets, and
// the versions of values. A program can outlive its cluster, so a number from a lost cluster must mean
// either the same thing or nothing in the next one. The reasons are in docs/decisions/identity.md.
//
// All functions are pure: callers pass in the time and random bits.
package numbering

import (
	"time"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/sharding"
)

// A bucket's number is its ID without the bits for its options. From codec.IdentityVersion on, it is the
// time of its creation in microseconds. Older buckets are counted from 1.
const (
	// minTimed is the lowest number that comes from a clock: a day in 1987. Counted numbers stay below it.
	minTimed = 1 << 49
	// maxClock is a day in 2112. Later times come from a broken clock, and would push numbers and
	// versions beyond the 53 bits that JSON readers and Lua keep exactly.
	maxClock = 1 << 52
	// minReserved is the lowest number that is not a user's bucket, such as kv.ReceiptsBucket.
	minReserved = 1 << 60
	// maxStep limits the random distance to the last number while the clock is unusable.
	maxStep = 1 << 24
)

// NextBucket returns the number for a new bucket, which is above last. Backups and recoveries rely on that order.
func NextBucket(last uint64, now time.Time, random uint64) uint64 {
	last = max(last, minTimed)
	if clock := uint64(now.UnixMicro()); last < clock && clock < maxClock {
		return clock
	}
	return last + 1 + random%maxStep
}

// Version returns the version of the values that the log entry with an index writes to a bucket. Every cluster's logs
// begin at 1, so the index alone could match a version that a program has read from another bucket of the same name.
func Version(bucket, index uint64) uint64 { return index + versionOffset(bucket) }

// Index reverses Version.
func Index(bucket, version uint64) uint64 { return version - versionOffset(bucket) }

func versionOffset(bucket uint64) uint64 {
	if IsTimed(bucket) {
		return bucketid.Number(bucket)
	}
	return 0
}

// IsTimed reports whether a bucket's ID comes from NextBucket. No node from before codec.IdentityVersion has served such a bucket.
func IsTimed(bucket uint64) bool {
	number := bucketid.Number(bucket)
	return minTimed <= number && number < minReserved
}

// Unique returns a number for a handle that no bucket of an unrelated cluster has. Only counted IDs need the map for that.
func Unique(handle uint64, m *sharding.Map) uint64 {
	if IsTimed(handle) || m == nil {
		return bucketid.Stable(handle)
	}
	return bucketid.Stable(handle) + (m.Cluster&inherited)<<16
}

// Leap is the least by which the log indexes and the epoch of a recovered cluster are ahead of those in the
// directories from which it was built. It is more than the number of entries that a shard gets in years.
const Leap = 1_000_000_000_000

// RecoveredIndex returns the index from which a recovered cluster continues. Its random part separates
// two clusters that are recovered from the same directories.
func RecoveredIndex(highest, random uint64) uint64 { return highest + Leap + random%(Leap/4) }

// inherited selects the bits that the ID of a recovered cluster shares with that of the lost one.
const inherited = 1<<32 - 1

// RecoveredCluster returns the ID of a cluster that is recovered from a lost one.
func RecoveredCluster(lost, random uint64) uint64 { return random&^inherited | lost&inherited }

// Continues reports whether m belongs to a cluster that was recovered from that of old, and has all its shards.
// Bucket IDs, versions, sessions and the positions of watches then remain valid.
func Continues(m, old *sharding.Map) bool {
	return m.Cluster&inherited == old.Cluster&inherited && m.Epoch > old.Epoch+Leap/2 && len(m.Groups) >= len(old.Groups)
}
