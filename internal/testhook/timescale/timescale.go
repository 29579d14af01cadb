package timescale

import (
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// Production is the scale at which durations are as the code states them.
	Production = 100
	// minPercent keeps the election timeout well above the 100 ms for which package raftnet may hold back a message.
	minPercent = 25
)

// saved is the percentage by which Of shortens durations, so that the zero value is Production.
var saved atomic.Int64

// Of returns a duration at the current scale.
func Of(d time.Duration) time.Duration {
	return d - d/Production*time.Duration(saved.Load())
}

// Set makes Of return a percentage of each duration, and returns the percentage that applied before. Only tests may call it, and
// only while no node runs in their process: Raft compares timeouts that were scaled at different moments.
func Set(percent int) (previous int) {
	if percent < minPercent {
		panic(fmt.Sprintf("timescale: %d %%, want at least %d %%", percent, minPercent))
	}
	return Production - int(saved.Swap(int64(Production-percent)))
}
