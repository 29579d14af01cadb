//go:build !race

package events

import (
	"runtime"
	"testing"
)

// A full log that nobody watches reuses its memory. With the race detector, pools drop items at random.
func TestUnwatchedEventsLeaveNoGarbage(t *testing.T) {
	l := new(Log)
	evictEvents(l)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 100 {
		evictEvents(l)
	}
	runtime.ReadMemStats(&after)
	written := (l.Newest() - 300) * uint64(len(filler))
	if got := after.TotalAlloc - before.TotalAlloc; got > written/20 {
		t.Errorf("events of %d bytes allocated %d, want at most a twentieth", written, got)
	}
}
