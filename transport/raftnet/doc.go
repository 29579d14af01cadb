// Package raftnet implements the raft.Transport of hashicorp/raft (v1.7.3) for
// the many groups of a node, on the node's shared one-way messages.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It guarantees that a group only sees the addresses in its Raft configuration. The AppendEntries
// of one pipeline arrive in the order in which they were sent. An answer is matched to its request,
// never to another request, group, server or run of this process. Messages that Raft limits only by the number of entries are
// also limited in bytes. A follower that is behind gets entries as fast as its link carries them (backlog.go,
// sendwindow.go), but no faster than it applies them (unapplied.go).
// Lazy messages of all groups to one node share frames, so idle groups cost few
// packets. If a node is away for less than a request's time-out, the request is delayed but does not
// fail. Raft gets a snapshot only when it is complete, with every byte as the leader sent it. Only
// a few snapshots are sent at a time, whatever their size, on their own connections. A replica that
// promised not to elect another leader takes part in no election until the promise ends
// (promise.go). If the log shows entries before they are durable, Raft gets no message that relies
// on them until they are (synced.go). A majority of the voters can elect a leader even if some of them
// have missed configuration changes (voters.go), or have lost an election to a leader that then died.
//
// The package decides when Raft stands for election, and Raft decides who wins (docs/decisions/recovery.md). Nodes exchange
// beats (beat.go), which tell followers when their leader has failed (liveness.go). The voters then take turns (poll.go).
// An election needs one write on each disk (election.go), and no limit ends work that only waits for a disk (timeouts.go).
//
// Heartbeats and election requests overtake the entries that wait for a replica. The matching of answers has two
// exceptions: a heartbeat succeeds without one, and consecutive AppendEntries that wait for a replica share one sync and
// one answer (inbox.go).
//
// It does not guarantee delivery: a message may be lost, and Raft repeats it. It refuses messages
// whose source does not match the sender's certificate, and messages to another server, such as the
// one that had this node's name before its disk was replaced. It also refuses snapshots beyond its
// limits, which Raft offers again, and does not support the heartbeat fast path (see
// Group.SetHeartbeatHandler).
//
// A Net owns a sendWindow and two sendQueues per peer node, each queue with a goroutine, until ForgetNode. One more sends
// its beats. It lives as long as the process. A Group owns one record for each follower (follower.go), its
// requests, its inbox, the goroutine that passes requests to Raft, those of a poll, and the streams of its snapshots, and lives as
// long as one raft.Raft. A pipeline (here always Raft's AppendPipeline) belongs to its Group. Closing any of them
// ends its goroutines and waits for them. Net.mu, Group.mu and sendQueue.mu are never held together. Unsynced is
// called with a lock of the log held, so it must not call the log.
//
// The path of a request: Group.start encodes the request and passes it to the transport. If it is lazy or cannot be
// sent yet, it waits in a sendQueue, whose goroutine packs frames. Net.Receive of the other node decodes it into the
// group's inbox; Group.serve passes it to Raft and sends the answer; Net.Receive here passes that to the waiting
// request or its pipeline.
//
// The path of a snapshot: Group.InstallSnapshot checks that the follower needs it (snapshotoffer.go), dials a bulk
// stream and writes what snapshotformat.go describes; Net.ReceiveBulk of the other node checks its head, and Config.Stage
// receives the rest; Raft gets a token for it, bypassing the inbox, and its answer returns on the stream.
package raftnet
