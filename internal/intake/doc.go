// Package intake decides when a node begins a request, on all its ports, before it spends processor time on it.
//
// It promises:
//   - While the processors keep up, a request begins at once, for the cost of one atomic addition.
//   - Otherwise requests wait here, and not in Go's scheduler, which has no priorities. They begin in short slices.
//     Between two slices, everything else that is ready runs: heartbeats, health checks and the requests in progress.
//   - A request that has begun holds no place, so slow clients, long calls and stalled shards delay nobody. The only
//     exception is for uploads, while both the processors are busy and the store is slow (window.go).
//   - A waiting request is dropped if its caller has left.
//   - Requests are refused only if their queue keeps growing. A single burst, or a fixed set of callers that await
//     their answers, is served in order.
//   - Each Class has its own queue and share, so small requests stay quick beside a flood of large ones.
//
// It knows nothing of shards. Package admission decides about the writes that wait for one.
//
// A Gate measures with a pass: it waits behind all goroutines and sockets that are ready (pass.go). If a pass is slow,
// new requests join the queue of their class (gate.go). A queue compares its arrivals with the requests that it has
// begun. If it grows, it serves the newest first, whose callers are still waiting, and later refuses the oldest (queue.go).
//
// A Gate has at most one goroutine, which ends when a pass is over and nobody waits. Gate.mu is the only lock.
package intake

import "time"

// The thresholds are times, ratios or counts per core, so they suit a node of any speed.
const (
	// largeBytes is the size from which a request is large. Refusing a smaller one saves little.
	largeBytes = 4 << 10
	// So many requests of a class begin for each core between two looks at the clock, or during a slow pass.
	burst, largeBurst = 16, 2
	// passEvery is the time between passes while nobody waits. Each costs about ten system calls.
	passEvery = 20 * time.Millisecond
	// slowPass is the duration of a pass from which the processors count as busy.
	slowPass = 5 * time.Millisecond
	// slice is how long requests begin between two passes. Go gives any busy goroutine as much.
	slice = 10 * time.Millisecond
	// checkCallerAfter is the wait after which a closed connection means that the caller has given up. Some clients close
	// it right after their last write.
	checkCallerAfter = 100 * time.Millisecond

	// period is how often a queue compares its arrivals with the requests that it has begun. An overloaded queue keeps
	// as many requests as it begins in this time.
	period = 400 * time.Millisecond
	// A queue grows if the arrivals exceed those begun by 1/growthShare, and drains if they fall short by 1/drainShare.
	growthShare, drainShare = 16, 4
	// minBacklog is the number of requests, in a queue or in the store, that is never an overload.
	minBacklog = 64
	// refuseAfter is for how many periods in a row a queue must grow before it refuses. Refused HTTP clients return
	// within a second, which must not look like growth.
	refuseAfter = 4
	// refuseFor is after how many periods of refusals the queue must prove its growth again. Otherwise a fixed set of
	// callers that retry would be refused forever.
	refuseFor = 8

	// uploadTime is the target for an upload's time in the store, unless 1.5 times the usual time is longer.
	uploadTime = 200 * time.Millisecond
	// hungUpload is a time in the store that no window explains.
	hungUpload = 3 * time.Second
	// averageOf is about how many uploads make up the window's averages.
	averageOf = 16
	// windowLasts is for how long a slow pass and a slow upload make the window apply.
	windowLasts = 2 * time.Second
	// windowPause is how often a full window is checked.
	windowPause = 5 * time.Millisecond
)
