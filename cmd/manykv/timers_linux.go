package main

import (
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// kernelSlack is Linux's default timer slack, by which timers may be late, in
	// nanoseconds.
	kernelSlack = 50_000
	// nodeSlack is the timer slack of a node. Go's runtime checks its threads every
	// 20 µs while any of them runs, which with kernelSlack causes up to 13,000
	// context switches a second, and takes the processor from a thread that waits
	// for the disk as soon as it notices. The node's own waits take milliseconds or
	// more. SCHED_BATCH would also save switches, but the node would then wait for any other busy program.
	nodeSlack = 1_000_000
)

// coarseTimers needs main on the process's first thread, because the death signal that a
// parent requests (prctl(2), PR_SET_PDEATHSIG) belongs to that thread.
func init() { runtime.LockOSThread() }

// coarseTimers sets the process's timer slack to nodeSlack, unless it was set from outside
// (systemd.exec(5), TimerSlackNSec). Threads inherit the slack of the thread that creates
// them, and Go's runtime has already created some, so the program is executed again in the
// same process. If that fails, the timers stay unchanged.
func coarseTimers() {
	if slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || slack != kernelSlack {
		return
	}
	program, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, nodeSlack, 0, 0, 0) != nil {
		return
	}
	_ = syscall.Exec(program, os.Args, os.Environ())
}
