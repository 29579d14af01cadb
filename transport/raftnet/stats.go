package raftnet

import "sync/atomic"

// Stats holds counters since Open. Every message that is dropped here is counted once, by its
// reason.
type Stats struct {
	MessagesSent     uint64 // messages passed to the transport
	FramesSent       uint64 // frames into which they were packed
	Coalesced        uint64 // messages that shared the frame of another
	Retries          uint64 // attempts to send a frame that the transport could not take yet
	MessagesReceived uint64 // messages of accepted frames
	FramesReceived   uint64 // frames from the server they name, to this one
	Shortened        uint64 // AppendEntries that were shortened or split to the size limit

	DroppedQueueFull uint64 // outgoing: the queue's queue was full
	DroppedExpired   uint64 // outgoing: not sent before the request timed out
	DroppedUnsent    uint64 // outgoing: the transport refused for another reason
	DroppedForged    uint64 // incoming: the source is not the sender, or the destination is another server
	DroppedMalformed uint64 // incoming: cannot be decoded
	DroppedNoGroup   uint64 // incoming: this node does not have the group (yet, or any more)
	DroppedInboxFull uint64 // incoming: the group's Raft does not keep up
	DroppedAbstained uint64 // incoming: elections in which a joining replica takes no part
	DroppedLate      uint64 // incoming: answers for which no request waits

	SnapshotsSent         uint64 // installed by the follower
	SnapshotBytesSent     uint64 // including failed snapshots
	SnapshotsReceived     uint64 // installed by Raft
	SnapshotBytesReceived uint64 // checked, including failed snapshots
	SnapshotsRefused      uint64 // incoming: too many at a time, no such group here, or the stream failed
}

// counters is the live form of Stats.
type counters struct {
	messagesSent, framesSent, coalesced, retries           atomic.Uint64
	messagesReceived, framesReceived, shortened            atomic.Uint64
	queueFull, expired, unsent                             atomic.Uint64
	forged, malformed, noGroup, inboxFull, abstained, late atomic.Uint64
	snapshotsSent, snapshotBytesSent                       atomic.Uint64
	snapshotsReceived, snapshotBytesReceived               atomic.Uint64
	snapshotsRefused                                       atomic.Uint64
}

// Stats returns a copy of the counters.
func (n *Net) Stats() Stats {
	c := &n.count
	return Stats{
		MessagesSent:     c.messagesSent.Load(),
		FramesSent:       c.framesSent.Load(),
		Coalesced:        c.coalesced.Load(),
		Retries:          c.retries.Load(),
		MessagesReceived: c.messagesReceived.Load(),
		FramesReceived:   c.framesReceived.Load(),
		Shortened:        c.shortened.Load(),
		DroppedQueueFull: c.queueFull.Load(),
		DroppedExpired:   c.expired.Load(),
		DroppedUnsent:    c.unsent.Load(),
		DroppedForged:    c.forged.Load(),
		DroppedMalformed: c.malformed.Load(),
		DroppedNoGroup:   c.noGroup.Load(),
		DroppedInboxFull: c.inboxFull.Load(),
		DroppedAbstained: c.abstained.Load(),
		DroppedLate:      c.late.Load(),

		SnapshotsSent:         c.snapshotsSent.Load(),
		SnapshotBytesSent:     c.snapshotBytesSent.Load(),
		SnapshotsReceived:     c.snapshotsReceived.Load(),
		SnapshotBytesReceived: c.snapshotBytesReceived.Load(),
		SnapshotsRefused:      c.snapshotsRefused.Load(),
	}
}
