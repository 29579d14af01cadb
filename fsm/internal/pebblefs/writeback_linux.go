package pebblefs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// startWriteBack waits for the previous write-back of a file's first bytes, and starts the next.
func startWriteBack(fd uintptr, length int64) error {
	err := unix.SyncFileRange(int(fd), 0, length, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) { // some sandboxes lack the call, or forbid it
		return nil
	}
	return os.NewSyscallError("sync_file_range", err)
}
