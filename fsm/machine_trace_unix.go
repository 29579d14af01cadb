//go:build unix

package fsm

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// mapTrace fills a new trace file with empty slots and maps it into memory. It returns nil if it cannot.
func mapTrace(f vfs.File) []byte {
	if f.Fd() == vfs.InvalidFd {
		return nil
	}
	if _, err := f.WriteAt(make([]byte, traceBytes), 0); err != nil {
		return nil
	}
	slots, _ := unix.Mmap(int(f.Fd()), 0, traceBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return slots
}

func unmapTrace(slots []byte) { _ = unix.Munmap(slots) }
