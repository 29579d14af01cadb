package uptime

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// system is a variable so that the fault tests can imitate sleep and reboots (jepsen/testbed/clock.go).
var system = func() Clock {
	name, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err == nil {
		offsets, _ := os.ReadFile("/proc/self/timens_offsets") // a container can shift the clock, if the kernel has this file
		name = append(name, offsets...)
	}
	return Clock{Boot: bootID(name), Now: now}
}

func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("no CLOCK_BOOTTIME, which Linux has since 2.6.39: " + err.Error())
	}
	return time.Duration(t.Nano())
}
