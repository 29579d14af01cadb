package health

import "time"

// A supervisor restarts a node that crashes, often before gossip has missed it. If each start ended
// an outage, the node's replicas would never be rebuilt. If none did at once, every rolling restart
// would leave the cluster unhealthy. Only the node can tell the two apart, so it counts the processes
// that have crashed soon after their start. After a few of them in a row, it is on probation, and
// counts as down although it answers.

const (
	// loopCrashes is how many crashes in a row make a crash loop.
	loopCrashes = 3
	// firstCrashProbation doubles with each further crash, until it outlasts the processes.
	firstCrashProbation = 5 * time.Second
	// maxStableAfter is longer than a node needs to replay its journal and to get its load back.
	maxStableAfter = 2 * time.Minute
)

// StableAfter returns the uptime after which a node's crashes are forgotten. It is less than
// healAfter, if that is on, so that a probation alone never makes a node lost.
func StableAfter(healAfter time.Duration) time.Duration {
	if healAfter <= 0 {
		return maxStableAfter
	}
	return min(healAfter/2, maxStableAfter)
}

// CrashProbation returns how long a node counts as down after a start that follows so many crashes.
func CrashProbation(crashes int, healAfter time.Duration) time.Duration {
	const maxDoublings = 10 // prevents an overflow
	if crashes < loopCrashes {
		return 0
	}
	return min(firstCrashProbation<<min(crashes-loopCrashes, maxDoublings), StableAfter(healAfter))
}
