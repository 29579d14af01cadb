//go:build !linux

package uncached

func setDirect(uintptr, bool) {}

// Evict does nothing on this system.
func Evict(string) error { return nil }
