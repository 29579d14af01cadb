package space

import "fmt"

// Advise adds how much to free to the error of a node that has run out of space: enough for its margin and its
// largest reserve. It does not measure the disk, because a failing writer may hold any lock.
func Advise(err error, margin int64) error {
	l := limits{margin: margin, reserve: margin}
	return fmt.Errorf("%w; free %s on the node's disk, or enlarge it by that much", err, inMiB(l.margin+l.reserve+l.hysteresis()))
}

// inMiB rounds up, so that freeing the printed amount is enough.
func inMiB(bytes int64) string { return fmt.Sprintf("%dMiB", (bytes+1<<20-1)>>20) }
