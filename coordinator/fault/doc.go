// Package fault injects faults into real nodes, without root, for package kvtest and for the clusters of
// `manykv up`. Callers get only outcomes that production can also give them.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// A Control puts faults in force, and an Injector applies them to the nodes of one process. kvtest has all its nodes in
// that process. Each node of `up` is a Child with its own Injector, which gets the faults through its standard input.
// Nothing here accepts commands from a network. Stopping or pausing a node is up to whoever started it.
//
// A node consults its Injector in these places:
//
//	connections and gossip to other nodes   Dial, Separates   cluster/faults.go
//	before it serves a part of a batch      ShardFailed       cluster/internal/requests
//	when it proposes a write                Propose           cluster/internal/requests
//	when it replaces or renames a bucket    Switch            cluster/internal/controller
//	when it checks the disks for room       DisksFull         cluster/internal/space
//	when it refuses a write                 NoteRefusal       cluster/internal/requests
//	when a Redis write's outcome is unknown BreaksConnection  gateway/redis/step.go
//	for jumps of time, and late writes      Share             cluster/faults.go
//	when it opens its ports and files       Host              cluster/open.go
//
// In production the Injector is nil, which costs a request a few comparisons.
//
// A failed shard and a lost message stand for outages that outlast the caller's deadline. Waiting for
// that deadline would make outcomes depend on timing. So the node answers with wire.CodeTimeUp, and
// the caller gives up on that shard at once. Its context stays alive, so these faults do not catch a retry with an
// expired one.
//
// Errors that the client made up would not match the stored data, and a proxy cannot tell shards or writes apart behind
// TLS. No call turns faults on, because one stolen certificate or wrong address could then break a production cluster.
//
// An Injector is safe for concurrent use. Its mutex is taken before that of a link.
package fault
