//go:build unix

package vitals

import (
	"syscall"
	"time"
)

// processUsage returns the processor time and the disk traffic of this process so far.
func processUsage() (processor time.Duration, diskBytes int64) {
	const blockBytes = 512
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for invalid arguments
	blocks := float64(u.Inblock) + float64(u.Oublock)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), int64(blocks * blockBytes)
}
