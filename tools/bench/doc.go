// Command bench compares manykv with other stores, on loopback with every sync on, under the same
// load (package benchload) through each store's own Go client. Three nodes are compared with etcd and
// with Valkey or Redis (threenodes.go), also in sustained writes (sustained.go), and measured with
// several batch sizes (batches.go). One node is compared with Kvrocks (onenode.go). A peer that
// is not installed is skipped. This is a separate module, so that users of manykv do not depend on
// the other stores' clients. It runs only on Linux.
//
// Batches are:
//
//	manykv   Bucket.GetMany, Bucket.SetMany, Bucket.DeleteMany
//	etcd     one Txn of Gets, Puts or Deletes; reads are linearizable, etcd's default
//	Kvrocks  MGET, MSET, DEL
//	Valkey   the same, with appendfsync always. Three nodes are a primary and two replicas, and
//	         WAIT 1 follows each write. They are not a cluster, where an MSET cannot span slots.
//	         The primary serves reads without checking that it has not been replaced.
//
// manykv uses TLS with certificates on both ends; the others use plain TCP.
//
// --grow compares one node with Kvrocks while the data outgrows memory (memory.go). --baseline compares
// three nodes with Valkey and with another version of manykv, in alternating rounds (baseline.go).
// --growth estimates the capacity of clusters of 3 to 24 nodes, beside a release and Valkey Cluster (growth.go).
// --wasm compares `manykv wasm serve` with a release (wasm.go).
//
// Other modes measure manykv alone: --large with more data than memory (large.go),
// --each-shards with several numbers of shards, --door
// its port for Redis clients (redisport.go), --pipelines Redis pipelines (pipelines.go), --watchers the cost of watches (watch.go),
// --backups that of backups (backup.go), --follow that of a continuous backup (follow.go),
// --overload more writes than the cluster can take (overload.go),
// --slow the cost of one slow node, also for etcd (slow.go),
// and --import the speed of import and restore (import.go).
package main
