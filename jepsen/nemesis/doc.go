// Package nemesis injects faults into a cluster of package testbed.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that a seed repeats the kinds of faults and their lengths, and that
// Nemesis.Run undoes every fault before it returns. It refuses to damage more than the cluster
// can recover from, and stops with an error after a fault that it could not undo.
//
// The Nemesis (nemesis.go) plans rounds from the table in kinds.go. Each fault is an
// injection, which first holds the processes, disks or network that it needs, and is skipped
// if another one has them. While the nemesis runs, nothing else may touch these.
package nemesis
