// Package leadership decides which servers vote in the groups that this node leads, and which
// server leads them next. It also finds a new leader for groups whose leader has died.
//
// It guarantees:
//   - One node leads all shards of a copyset, unless its network is the limit (fitness.go).
//   - One pure function ranks the successors for every handover (rank.go).
//   - A leader that can go on serving hands over only to a voter that has caught up, whose address the others
//     know, and which can reach them (reachable.go).
//   - A slow or drained node keeps only the shards that no other node can lead (excluded.go).
//   - So does a node that cannot be reached at its advertised address (misaddressed.go).
//   - A node that has fallen silent gets its shards back only after a probation (raftnet/probation.go).
//   - Leaders are not balanced while elections keep happening (churn.go).
//   - A fit leader keeps a shard while it sends a snapshot of it, for up to an hour (postpone.go).
//   - A group changes by one server at a time, and never without a majority that can commit the
//     change (reconfigure.go).
//   - When a leader's process dies, the voter with the newest log stands for election at once if a
//     majority has lost the leader (failover.go). Votes and terms remain under Raft's control.
//
// A Balancer has no goroutines and holds no lock while it waits. Only the node's control goroutine
// may call TransferLeadership; any goroutine may call the other methods.
package leadership
