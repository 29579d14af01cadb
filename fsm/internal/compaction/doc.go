// Package compaction owns the compactions of a store: it chooses and runs those that Pebble would not
// start by itself, and shapes or suspends those that Pebble does start.
//
// It never changes what readers see. It avoids damaged tables, and on a full disk it needs room for only about two
// tables. It knows nothing about commands, and of a key only that it begins with a keyspace and a bucket.
//
// # One run
//
//	Compactor.Run   compactor.go  works towards a Goal
//	├ observe       observe.go    describes the tables, and the notes about deleted rows (garbage.go)
//	├ state.next    plan.go       chooses the next Job: a pure function (with plangarbage.go)
//	└ Compact       steps.go      divides each range of the job into steps
//	  └ step        control.go    has Pebble compact a step, ahead of its own compactions if they lack room
//
// Compactions pause as the node's background budget requires, unless layers.go says that they are urgent. scheduler.go starts
// all compactions, and boundaries.go decides where their tables end.
//
// # Ownership
//
// The store calls Run, and keeps Pebble open until it returns. Runs with different goals may overlap, because Apply
// cannot wait for background work when the disk is full. The scheduler's goroutines end when Pebble closes.
package compaction
