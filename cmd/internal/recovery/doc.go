// Package recovery builds a new cluster from the remaining data directories of one whose shards
// have permanently lost the majority of their replicas.
//
// Examine compares the directories and makes a Plan, which has the most recent replica of each
// shard and what may be missing. Build copies these replicas into new directories.
//
// It promises that
//   - the directories it reads are not changed;
//   - the new cluster has every write that one of them has, unless it was later overwritten or
//     deleted, with its remaining TTL. It keeps its version unless lost nodes may have given that
//     version to another value (versions.go);
//   - a write whose outcome a client did not learn is applied at most once, even if the client sends
//     it again to the new cluster;
//   - entries, buckets and maps of the new cluster have higher numbers than any of the lost one, so
//     that a version, a bucket's id or the position of a watch that only lost nodes knew never gets
//     another meaning;
//   - no switch of buckets is pending, and all shards accept the handles that the catalogue gives out (switches.go);
//   - it has all shards that any of the directories knows. A shard that was split off and has no usable
//     state is split off again, from its parent in any directory. Its own log is then applied, if the
//     parent's log reaches the split;
//   - a shard that the plan calls complete has every acknowledged write, provided that the directories
//     are the nodes' latest ones. If one is known not to be, no shard is called complete (complete.go);
//   - the new cluster has its own CA, gossip key and ids, so that nodes of the lost one cannot
//     connect to it;
//   - damage costs only the contents of the damaged part of the log, or the shard whose state is
//     damaged, unless another replica or the log has them;
//   - in a salvaged shard, each key has the value that it would have without the damage, or is missing,
//     and the plan bounds the loss. The shard may forget which writes it has applied (salvage.go);
//   - a shard that is stopped before an entry has exactly the entries before it, and the plan describes
//     the others. The promises above don't cover these (stop.go);
//   - nodes refuse a directory that Build did not complete.
//
// It cannot promise that all acknowledged writes are there, because some may have been only on lost
// nodes. Conversely, writes that were never committed, even some that failed, may be there: a replica
// cannot know which of its last entries a majority had.
//
// The most recent replica is the one whose log ends with the highest term and, among these, the
// highest index. Entries that contradict what another replica has applied do not count. If its state
// is unreadable, its log continues the state of another replica (source.go).
package recovery
