// Package sim runs simulations: tests that derive every choice from a seed, wait in
// virtual time and use no sockets or disks. Thousands of them run in a minute, and a
// failure can be repeated.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that a test first runs the seeds that have failed before, then 1, 2,
// 3 … unless flags select others; that it stops at the first failing seed, and prints
// its choices and the command that runs this seed alone; and that a source of choices
// depends only on the seed and its own name, not on other sources.
//
//	go test ./cluster -run TestSim -sim.seeds 100000 -sim.first 1000
//
// It does not make a program deterministic: goroutines that are ready at the same
// moment of virtual time run in any order. A simulation must separate them by waits of
// random nanoseconds, and give each a source of its own. After a panic in another
// goroutine than the test's, the choices are not printed; -v then shows the seed.
//
// A Seed belongs to its simulation. Its methods are safe for concurrent use, but the
// sources that it returns are not.
package sim
