// Package pebblerow reads the rows that state machines keep in Pebble. Packages fsm and catalogue share it; package
// layout describes the rows.
//
// It has no state. Callers keep Pebble open while they read.
package pebblerow
