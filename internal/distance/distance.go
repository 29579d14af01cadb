// Package distance tells a long route from load by response times: distance delays all answers
// alike, while queues and busy processors make them vary. It has no state.
package distance

import (
	"slices"
	"time"
)

// Max is the longest round trip between continents. A longer one is due to a full queue, however
// steady it is.
const Max = 300 * time.Millisecond

// Of returns the shortest of a dozen or more response times, and whether three quarters of them are
// close enough to it to be due to distance. It sorts its argument.
func Of(times []time.Duration) (shortest time.Duration, steady bool) {
	slices.Sort(times)
	shortest, upperQuartile := times[0], times[len(times)*3/4]
	return shortest, shortest <= Max && upperQuartile <= shortest+shortest/4
}
