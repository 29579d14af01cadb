package raftnet

import "time"

// Time-outs of requests on fast disks; slow ones extend them (timeouts.go). They start when Raft makes the call, so
// waiting in a queue for a connection counts.
const (
	// heartbeatLifetime is how long a heartbeat waits for a connection: about until the next one is due.
	heartbeatLifetime = 500 * time.Millisecond
	// appendTimeout leaves room for a busy follower, and for one that reconnects: Raft's back-off after failed requests
	// grows to 10.24 s.
	appendTimeout = 2 * time.Second
	// timeoutNowTimeout is shorter, because a leader accepts no writes while it waits for the answer.
	timeoutNowTimeout = time.Second
)

// Waits of a sendQueue.
const (
	// lazyDelay is the maximum time for which lazy messages are collected: until its next multiple.
	// Each group sends a peer about 5 of them a second; collected, those of many idle groups cost at
	// most 10 packets a second and peer. It is far below every time-out.
	lazyDelay = 100 * time.Millisecond
	// retryDelay is the time between attempts to send to a node that cannot be reached: short
	// compared with the time-outs, long compared with a failed attempt.
	retryDelay = 20 * time.Millisecond
)

// Sizes of messages.
const (
	// maxAppendBytes limits the data and extensions of the entries in one AppendEntries, for which
	// Raft limits only the number: 64 entries of 256 KiB would take 16 MiB in each queue on the
	// way. It has room for four entries of that size.
	maxAppendBytes = 1 << 20
	// entryOverhead is an upper bound for the encoded size of an entry without its data and
	// extensions. That of maxEntries entries is small compared with maxAppendBytes.
	entryOverhead = 64
	// maxEntries is the largest MaxAppendEntries that raft.ValidateConfig allows.
	maxEntries = 1024
	// maxFrameBytes is the size at which a frame is complete. A larger frame saves nothing and
	// would delay the next one. A larger message has a frame of its own.
	maxFrameBytes = 256 << 10
	// maxFailureText limits the text of an error that is returned to the caller.
	maxFailureText = 1 << 10
)

// Snapshots.
const (
	// snapshotsOut limits the snapshots that all groups of this node send at the same time, so that
	// the return of a follower of many shards does not make its leader read all of them at once.
	// With two, one can read while the other waits for its follower to restore.
	snapshotsOut = 2
	// snapshotsIn limits the snapshots that this node installs at the same time, for the same
	// reason. Other leaders get an error and retry (Raft's back-off).
	snapshotsIn = 2
	// snapshotDialTimeout is how long an unreachable follower delays the request: as long as an
	// AppendEntries, so that Raft's back-off grows no faster.
	snapshotDialTimeout = appendTimeout
	// snapshotSlotTimeout is how long a request waits for one of the snapshotsOut slots. Meanwhile the
	// state machine keeps old data for it, and the follower waits 20 s for the first byte
	// (transport's bulkWait).
	snapshotSlotTimeout = 10 * time.Second
	// acceptTimeout is how long a sender waits to be asked for the data: several round trips of a
	// long link. Then it sends the data anyway, since older versions never ask.
	acceptTimeout = 500 * time.Millisecond
	// snapshotTimeout is how long the follower may take from the last byte to its answer, since it
	// makes gigabytes durable. If it dies, the wait ends sooner.
	snapshotTimeout = 10 * time.Minute
	// refusalTimeout is how long to wait for the reason of a follower that has stopped reading. It
	// was written before that, or never will be.
	refusalTimeout = 2 * time.Second
	// maxChunkBytes is how much a follower buffers before it has seen a checksum.
	maxChunkBytes = 256 << 10
	// maxEnvelopeBytes limits the message at the beginning of a stream: addresses, and twice the
	// servers of the group, each some 200 bytes.
	maxEnvelopeBytes = 64 << 10
)

// Limits of queues. What does not fit is dropped like a lost packet: the caller times out and Raft
// repeats it.
const (
	// nearInFlight is the maximum number of unanswered AppendEntries from one group to a nearby
	// peer. Two overlap the network with the follower's disk; more make messages small and commits
	// slow (hashicorp/raft#541).
	nearInFlight = 2
	// inFlightEvery is the response time for which one more message may be unanswered: long
	// compared with the sync of a good disk.
	inFlightEvery = 10 * time.Millisecond
	// A pipeline may measure its shortest response time again when lateAnswers in a row have exceeded it by lateBy.
	// Busy processors explain less than that, and measuring delays one message by a round trip.
	lateBy      = 2 * inFlightEvery
	lateAnswers = 64
	// maxInFlight is the maximum for any response time.
	maxInFlight = 32
	// queueMessages limits the number of messages in a queue: thousands of groups, with a few
	// messages each.
	queueMessages = 4096
	// controlBytes limits the control queue, whose messages mostly have ~100 bytes.
	controlBytes = 4 << 20
	// dataBytes limits the data queue: nearInFlight messages of maxAppendBytes for 16 groups led by
	// one node.
	dataBytes = 32 << 20
	// inboxMessages limits the messages that wait for one group's Raft. A leader has at most
	// maxInFlight messages and a heartbeat in flight, so with 128 the replica already hangs.
	inboxMessages = 128
	// inboxBytes limits the same in bytes, so that a hanging replica does not collect inboxMessages
	// times maxAppendBytes.
	inboxBytes = 16 << 20
)
