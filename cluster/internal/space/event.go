package space

import (
	"fmt"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/coordinator"
)

// stateEvent returns the event for a disk's state. Unlike the log message, it names no buckets.
func stateEvent(s coordinator.DiskStatus) event.Event {
	detail := fmt.Sprintf("free=%d room=%d size=%d", s.Free, s.Room, s.Size)
	switch s.State {
	case coordinator.DiskLow:
		return event.Event{Kind: event.DiskLow, Detail: detail}
	case coordinator.DiskFull:
		return event.Event{Kind: event.DiskFull, Detail: detail}
	case coordinator.DiskExhausted:
		return event.Event{Kind: event.DiskExhausted, Detail: detail}
	default:
		return event.Event{Kind: event.DiskOK, Detail: fmt.Sprintf("free=%d size=%d", s.Free, s.Size)}
	}
}
