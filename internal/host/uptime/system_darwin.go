package uptime

import (
	"time"

	"golang.org/x/sys/unix"
)

func system() Clock {
	name, _ := unix.Sysctl("kern.bootsessionuuid") // without it, the boot is unknown
	return Clock{Boot: bootID([]byte(name)), Now: now}
}

// now reads mach_continuous_time, which counts sleep.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &t); err != nil {
		panic("no CLOCK_MONOTONIC_RAW, which macOS has since 10.12: " + err.Error())
	}
	return time.Duration(t.Nano())
}
