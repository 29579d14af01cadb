// Package route finds the node that can serve a shard. It keeps the newest map of the cluster and
// the presumed leader of each shard, ranks the replicas for reads (ranking.go), sends single
// requests, and classifies their errors.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A map is replaced, never edited, and what is known about leaders and nodes is kept in atomic
// words, so routing takes no lock. Only probes, and refreshes of the map and the zones, outlive a
// call, by a second at most.
package route
