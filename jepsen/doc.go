// Package jepsen runs manykv as real processes, breaks them while clients use
// them, and judges what the clients saw.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that a seed repeats the same calls and faults, though not their timing,
// and that every run leaves a report, its history and the nodes' logs, and after a
// failure also the nodes' data. It refuses to continue after a fault that it could not undo.
//
// Run (run.go) forms a cluster (package testbed), starts the tasks (tasks.go, package
// workload) and the nemesis (package fault), waits until the cluster has recovered
// (heal.go), and judges the results (judge.go, package check). Package report presents them.
//
// The run's history owns the clock for all times.
package jepsen
