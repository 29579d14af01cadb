// Package loadname makes and recognises the names of loads, and writes the commands that act on them.
//
// A load's name is derived from its target's, such as "prices.load-20270102T030405Z-9f3c01ab". The cluster knows nothing
// of this convention, so the name is all that distinguishes these buckets from others.
//
// Package cmd/internal/loads fills and publishes loads, and package status reports those that remain.
package loadname
