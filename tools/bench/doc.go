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
// That is `bench compare`. The first argument names the benchmark: `make bench` lists the others, and smoke.sh runs
// each at a tiny size. All of them get their manykv nodes from package testbed.
package main
