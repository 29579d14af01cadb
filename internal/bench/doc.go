// Command bench compares manykv with etcd and Redis: three nodes of each, one store
// after the other, on loopback with every sync on, under the same load (package benchload)
// through each store's own Go client. It is a separate module, so that users of manykv
// do not depend on the other stores' clients.
//
// Batches are:
//
//	manykv  Bucket.GetMany, Bucket.SetMany
//	etcd    one Txn of Gets, or of Puts; reads are linearizable, etcd's default
//	Redis   MGET, MSET and WAIT 1; a primary and two replicas with appendfsync always.
//	        It is not Redis Cluster, where an MSET cannot span slots. The primary serves
//	        reads without checking that it has not been replaced.
//
// manykv uses TLS with certificates on both ends; the others use plain TCP.
//
// Other modes measure manykv alone: --each-shards with several numbers of shards, --door
// its port for Redis clients (redisport.go), --watchers the cost of watches (watch.go),
// --backups that of backups (backup.go), and --import the speed of import and restore (import.go).
package main
