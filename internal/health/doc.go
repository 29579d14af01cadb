// Package health is the cluster's one model of its nodes' health: the vocabulary, and the policies
// that decide a node's condition. It is pure: callers pass in all times and measurements.
//
//	gossip, connections ─► Outages ─────┐                          ┌─► placement
//	the nodes' reports ──► Detector ────┼─► View in the catalogue ─┼─► leaders, routing, Sentinel
//	manykv node drain ───► MayDrain ────┘                          └─► status, metrics
//
// The controller on the meta group's leader is the only writer. It proposes a whole View together
// with the version that it replaces, so a decision that rests on an outdated view is refused. So is
// one that excludes a majority (CheckChange).
//
// Replicas of the meta group get a view by applying it. Besides, nodes and active clients ask for a
// newer one every second (route.Router.Health). The view is not part of the map, because a new epoch
// makes requests wait for nodes that lag, just when a node is sick.
//
// A view is only advice, and no guarantee about data depends on it. It is seconds old, and it stays
// as it is while the meta group has no majority.
package health
