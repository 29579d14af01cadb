// Package loadname finds the loads among buckets, and writes the commands that act on them.
//
// Package coordinator/reload names, fills and publishes loads, and package status reports those that remain.
package loadname
