//go:build !linux || !cgo

package blockcache

// MallocBytes returns how much memory malloc has taken from the system, or 0 if that is unknown.
func MallocBytes() int64 { return 0 }
