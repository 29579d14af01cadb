// Package workload has the clients of the fault tests. ../README.md lists what each one
// does and what must hold.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// A Task (task.go) checks its own results: it fails on a wrong one, and on an error that no
// fault explains. Registers only records a history, for package check. Steady runs without
// faults and tolerates no error.
//
// Each caller owns its random numbers, which come from the seed. What callers share, such as
// the hot keys and a Ledger, is behind a lock.
package workload
