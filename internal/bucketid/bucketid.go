// Package bucketid separates a bucket's ID from the handles by which requests refer to it.
//
// The ID belongs to the contents. It never changes, because the hash and the disk key of every pair
// include it. A handle is the ID and a generation, which grows whenever the contents get another
// name. So shards can refuse a caller that knows them by an earlier name (docs/decisions/replacing-buckets.md).
//
// A plain handle is the ID alone. Log entries and tokens from before format version 19 have only those.
package bucketid

const (
	// FirstGeneration is the generation of a bucket that has never been renamed.
	FirstGeneration = 1
	// MaxGeneration is the highest generation that fits into a handle.
	MaxGeneration = 1<<7 - 1

	// From the top, a handle has the bits for hash tags (63) and one slot (61), the generation (53 to 59), the bit for
	// spreading (52), and the bucket's number (package numbering). Package sharding names the three options.
	shift   = 53
	options = 1<<63 | 1<<61 | 1<<52
	// IDs with one of these bits are not those of users' buckets, and have no generation.
	reserved = 1<<62 | 1<<60
)

// Generation returns the generation of a handle, or 0 if it is plain.
func Generation(handle uint64) uint8 {
	if handle&reserved != 0 {
		return 0
	}
	return uint8(handle>>shift) & MaxGeneration
}

// Of returns the ID of the bucket to which a handle refers.
func Of(handle uint64) uint64 { return handle &^ (uint64(Generation(handle)) << shift) }

// Number returns the part of a handle that grows with each new bucket: the ID without the bits for its options.
func Number(handle uint64) uint64 { return Of(handle) &^ options }

// Handle returns the handle for one generation of a bucket.
func Handle(id uint64, generation uint8) uint64 { return Of(id) | uint64(generation)<<shift }

// Next returns the handle for the generation after that of a handle.
func Next(handle uint64) uint64 { return Handle(handle, Generation(handle)+1) }

// Stable returns the number by which tokens and cursors identify a handle. It stays the same when an
// upgrade turns a plain handle into one of the first generation.
func Stable(handle uint64) uint64 {
	if Generation(handle) == FirstGeneration {
		return Of(handle)
	}
	return handle
}
