// Package uptime reads the clock that counts from a machine's boot. Unlike Go's monotonic clock, it also counts
// sleep, and a later process of the same boot can continue from its readings. Unlike the wall clock, nobody can set it.
package uptime

import (
	"hash/fnv"
	"time"
)

// Clock is the uptime of a machine.
type Clock struct {
	// Boot identifies the boot from which Now counts. If it is 0, readings mean nothing to another process.
	Boot uint64
	Now  func() time.Duration
}

// System returns the clock of this machine. On systems other than Linux and macOS, that is Process.
func System() Clock { return system() }

// Process returns a clock that follows Go's monotonic clock, and so also runs in virtual time.
func Process() Clock {
	began := time.Now()
	return Clock{Now: func() time.Duration { return time.Since(began) }}
}

// bootID turns the system's name of a boot into a number.
func bootID(name []byte) uint64 {
	if len(name) == 0 {
		return 0
	}

	hash := fnv.New64a()
	hash.Write(name)
	return hash.Sum64() | 1
}
