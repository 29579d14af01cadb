// Package route finds the node that can serve a shard. It keeps the newest map of the cluster and the
// presumed leader of each shard, sends single requests, and classifies their errors.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A map is replaced, never edited, and leader hints are single atomic words, so routing takes no lock.
// Only refreshes of the map outlive a call, by a second at most.
package route
