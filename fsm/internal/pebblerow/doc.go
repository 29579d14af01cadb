// Package pebblerow builds the keys of the rows that state machines keep in Pebble, and reads those rows. Packages
// fsm and catalogue share it; fsm/doc.go describes the layout.
//
// It has no state. Callers keep Pebble open while they read.
package pebblerow
