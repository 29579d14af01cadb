// Package vitals measures a node's processor, disk and network, so that package health can compare
// it with its peers. It also tells the budget for background work how many cores the node gets.
//
// It guarantees that the cost for a node does not grow with the cluster, and that a hanging disk or
// peer delays no report. It draws no conclusions, and never stops the node.
//
// Monitor.Run takes the samples, and owns three more goroutines, for the timer, the disk and
// sending. Reports are replaced, never edited. No two locks are held together.
package vitals
