package wasi

import (
	"context"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/sys"
)

// pauseName is a function that the preview 1 adapter of components adds. The bindings of componentize-go call it
// around each allocation for the host, because Go's garbage collector reads the time, and cabi_realloc may call no
// import of WASI 0.2. Despite its name, it pauses the wall clock too.
const pauseName = "adapter_monotonic_clock_set_paused"

// clockOrigin is the zero of the monotonic clock. It precedes all instances, since Go's runtime rejects a reading of 0.
var clockOrigin = time.Now()

// clocks are an instance's clocks of preview 1. While paused, each repeats its last reading.
type clocks struct {
	paused          bool
	wall, monotonic time.Time // the last readings; zero before the first
}

// read returns the time of one of the clocks.
func (c *clocks) read(last *time.Time) time.Time {
	if !c.paused || last.IsZero() {
		*last = time.Now()
	}
	return *last
}

// configure gives the clocks to a module, with the resolutions of wazero's own.
func (c *clocks) configure(config wazero.ModuleConfig) wazero.ModuleConfig {
	wall := func() (int64, int32) {
		t := c.read(&c.wall)
		return t.Unix(), int32(t.Nanosecond())
	}
	monotonic := func() int64 { return int64(c.read(&c.monotonic).Sub(clockOrigin)) }
	return config.WithWalltime(wall, sys.ClockResolution(time.Microsecond)).WithNanotime(monotonic, 1)
}

// servePause pauses or resumes the caller's clocks.
func servePause(ctx context.Context, stack []uint64) {
	instanceOf(ctx).clocks.paused = uint32(stack[0]) != 0
}
