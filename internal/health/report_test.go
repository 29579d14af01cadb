package health

import (
	"testing"
	"time"

	"github.com/manykv/manykv/sharding"
)

// For a few seconds, a window has probes of both routes.
func TestAChangeBetweenLongRoutesIsNoDelay(t *testing.T) {
	const ms = time.Millisecond
	var w Window
	for _, route := range []time.Duration{40 * ms, 70 * ms, 30 * ms} {
		for i := range 2 * windowSamples {
			r := w.Add(Sample{Probes: map[sharding.NodeID]Probe{"n2": {RoundTrip: route, Shortest: ms}}})
			if r != nil && r.Links["n2"].Delay.Low != 0 {
				t.Errorf("probe %d at %v: a delay of %v s, want 0", i+1, route, r.Links["n2"].Delay.Low)
			}
		}
	}
}
