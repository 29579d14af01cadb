//go:build !linux

package pebblefs

// startWriteBack leaves the write-back to the kernel.
func startWriteBack(uintptr, int64) error { return nil }
