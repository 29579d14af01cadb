// Package cluster runs a manykv node, also embedded in other programs: see Open. The packages in
// cluster/internal do the work; a Node creates, connects and closes them.
//
// Open, Config, and the methods Close, Name, Addr, Done and Err of Node are part of manykv's public API. The other
// names are for manykv's own commands, and may change.
//
// It guarantees:
//   - An acknowledged write is applied, and on the disks of a majority of its shard's replicas.
//   - A linearizable read through any replica sees every write that was acknowledged before the
//     read began.
//   - A write is reported as not applied only if it never will be.
//   - A node that has data or finds an existing cluster never founds another one.
//   - A data directory that lost its contents never returns under its old identity.
//   - A node drops a replica only if the leader of the meta group has confirmed that it belongs
//     elsewhere, or to fetch it again from intact replicas, after damage or on a full disk.
//
// These packages keep the guarantees, and their doc.go files explain how:
//
//	handling requests        requests: parts of batches, lists, watches, backups    access: who may call what
//	deciding for all nodes   controller: moves, nodes, buckets, users, versions
//	being a member           membership: found, join, leave                         gossip: hints about other nodes
//	keeping shards           leadership: who votes, who leads                       replica, readindex, snapshot
//	below all                peer: the map and calls to other nodes                 datadir, logging
//
// A package imports only packages below it or to its right, and ARCHITECTURE.md lists the calls
// in the other direction. open.go starts the parts of a node in order, control.go has the goroutine
// that then follows the map, and serve.go the table of all calls. The parts close in reverse order:
// gossip and transport, then the request handlers, the replicas, and the stores.
//
// Only the control goroutine opens, restarts and drops replicas. The set of replicas and the map
// are replaced, never edited, so requests read them without a lock. This package has no locks. The
// internal packages take theirs only for their own code, except that readindex.Confirmer calls
// getters of its replicas while it holds its lock.
package cluster
