package codec

import "github.com/manykv/manykv/kv"

// typeShift is the bit of a stamp that marks a hash. No version gets that large. A mark inside the value could be
// mistaken for part of a stored string.
const typeShift = 62

// Stamp combines a value's version and type into the number that rows and messages carry. The
// stamp of a string is its version.
func Stamp(version uint64, t kv.Type) uint64 { return version | uint64(t)<<typeShift }

// SplitStamp reverses Stamp.
func SplitStamp(stamp uint64) (version uint64, t kv.Type) {
	return stamp &^ (1 << typeShift), kv.Type(stamp >> typeShift & 1)
}
