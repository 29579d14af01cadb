// Package event defines the events of a cluster, which the console shows beside its users' actions.
//
// The part of a node that notices an event passes it to the Recorder in its configuration, and
// package audit remembers it. Events are independent of the log and its level: the log is for
// operators and may say more, while every user sees every event.
package event

import "github.com/manykv/manykv/sharding"

// Kind says what has happened. Its value is the event's name in the HTTP API.
type Kind string

// The kinds of events.
const (
	NodeLost       Kind = "node lost"
	NodeBack       Kind = "node back"   // ignored unless the node was lost
	NodeHealth     Kind = "node health" // the detail has the new condition
	ShardPlacement Kind = "shard placement"
	FormatUpgrade  Kind = "format upgrade"
	DiskLow        Kind = "disk low"
	DiskFull       Kind = "disk full"
	DiskExhausted  Kind = "disk exhausted"
	DiskOK         Kind = "disk ok"
)

// Event is all that users learn of an event.
type Event struct {
	Kind   Kind
	Peer   sharding.NodeID // the node that the event is about
	Detail string          // visible to all users, so it must name no bucket, key or user
}

// Recorder receives events. It does not block, and is safe for concurrent use.
type Recorder func(Event)

// Record passes an event on. A nil Recorder discards it.
func (r Recorder) Record(e Event) {
	if r != nil {
		r(e)
	}
}
