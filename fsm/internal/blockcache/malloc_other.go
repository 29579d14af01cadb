//go:build !linux || !cgo

package blockcache

// MallocBytes returns how much memory malloc has taken from the system, or 0 if that is unknown. A build with cgo then
// has only an estimate, so an overloaded node may exceed its limit. CGO_ENABLED=0 avoids that.
func MallocBytes() int64 { return 0 }
