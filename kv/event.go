package kv

// EventKind is the kind of an Event.
type EventKind uint8

// The kinds of events. The numbers are part of the protocol.
const (
	// EventSet reports the current value of a key. The same value may be reported more than once.
	EventSet EventKind = 1
	// EventDelete reports that a pair was deleted or has expired. The key may not have existed.
	EventDelete EventKind = 2
	// EventReset means that changes may have been missed. Every existing pair follows as an
	// EventSet, up to EventReady; all other keys do not exist.
	EventReset EventKind = 3
	// EventReady marks the end of the existing pairs.
	EventReady EventKind = 4
	// EventProgress reports no change, but has a current token. Only a watch that asks for it receives it.
	EventProgress EventKind = 5
)

var eventKinds = []string{EventSet: "set", EventDelete: "delete", EventReset: "reset", EventReady: "ready", EventProgress: "progress"}

func (k EventKind) String() string {
	if k < EventSet || k > EventProgress {
		return "unknown event"
	}
	return eventKinds[k]
}

// Event is a change that a watch of a bucket reports.
type Event struct {
	Kind    EventKind
	Key     string
	Item         // the item that an EventSet wrote
	Expired bool // the pair of an EventDelete has expired
	// Initial marks the EventReset with which a watch begins if it was asked for the existing pairs. Unlike other
	// resets, it does not mean that changes were missed.
	Initial bool
}
