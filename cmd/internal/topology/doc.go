// Package topology adds, drains, removes and replaces the nodes of a running cluster, splits its shards, and changes
// their number of replicas.
//
// The cluster does the work. A Change asks it to begin (Make), and then polls package status until the change, and
// the moves and splits that follow from it, are complete (Await). A change that has begun continues if the caller
// stops waiting. Both methods end with their context.
package topology
