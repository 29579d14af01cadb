package vitals

import (
	"os"
	"syscall"
)

// syncData syncs as the journal does: without the timestamps, which wait for other files' changes.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
