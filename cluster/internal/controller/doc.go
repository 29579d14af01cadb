// Package controller decides about the whole cluster: where its shards are, which nodes, buckets
// and users it has, and which format version it writes. The leader of the meta group makes these
// decisions, as commands to the group.
//
//	request of an operator ─► buckets.go, nodes.go, users.go, backup.go ────┐
//	                                                                        ├─► decide ─► meta group ─► fsm.Catalogue
//	what is left to do ─────► placement.go ─► drive.go ─► move.go, split.go ┤
//	                          autosplit.go, dropbucket.go, formatupgrade.go ┘
//
// It guarantees:
//   - Every step begins with a confirmed read of the catalogue and may be repeated, so a node that
//     no longer leads decides nothing.
//   - All state is in the catalogue and in the shards' groups, so the next leader continues where
//     the last one stopped. What a Controller keeps in memory only saves work.
//   - A node gains or loses one replica at a time, and an unreachable node blocks moves for some
//     minutes at most. No node gets a replica for which it has no room (room.go). One shard splits at a time, while others move.
//   - No move waits for one that waits for it (unblock.go). A split cannot be cancelled, so it begins only
//     on healthy replicas, and then needs only a majority of them.
//   - While a shard has no quorum, no shard begins to drop a working replica, and no request gives up a data
//     directory that the shard needs (quorum.go).
//
// regroup.go decides when a cluster begins to use copysets.
//
// A switch replaces or renames a bucket. switch.go checks it and records it in the catalogue, and switchfence.go
// fences every data shard before the names change. switchhold.go stops the writes to a bucket while its copy catches up.
//
// sizes.go measures the buckets, and quotas.go tells all nodes which of them have reached their quota.
//
// It also owns the view of the nodes' health (health.go), from which the placer learns which nodes
// are down or lost.
//
// To add another multi-step change of shards, add a file like move.go that takes the next step, and
// a line to placer.advance.
//
// The node calls Run in its own goroutine; Run upgrades the format version, and starts one each for
// placement, outages, slow nodes, automatic splits, deleted buckets, ordered buckets, switches, and
// sizes with quotas. The placer starts one for each shard that has steps to take.
//
// Lock order: holdVersion, which prevents upgrades while a node is being added; holdMap; placer.mu.
package controller
