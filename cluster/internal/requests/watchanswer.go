package requests

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// A watcher resumes after the index of a log entry, so an answer ends between two entries. Nearly
// all entries have at most 256 KiB of changes, or one large value. The exceptions are a large atomic
// change, and an entry that changes the TTLs of many large values.

// maxEntryEventBytes is the maximum size of an entry's events that are sent together. If an entry has
// more, the watcher learns that events are gone, and reads the pairs instead, as many at a time as
// fit. It has room for the largest atomic change within the default limits.
const maxEntryEventBytes = 32<<20 + kv.MaxChanges*eventOverhead

// errEntryTooLarge means that the events of an entry take more than maxEntryEventBytes.
var errEntryTooLarge = errors.New("the events of one log entry are too large")

// watchAnswer is the size of an answer to a watch that is being built.
type watchAnswer struct {
	maxBytes int
	keysOnly bool
	reserved memory.Reservation // of the node's budget for answers
	client   transport.Memory   // where a client of this node's gateways reserves a large answer; nil for other callers
	head     int                // size of the answer without events

	bytes       int  // size of the entries in the answer
	entry       int  // size of the entry that is being added
	clientBytes int  // taken from client
	full        bool // client has refused memory, so the answer will be dropped
}

// eventOverhead is an upper bound for the size of an event without its key and value.
const eventOverhead = 32

// room reserves room for an event of n bytes. The first event always fits unless the budget is used
// up.
func (a *watchAnswer) room(n int) error {
	entry := a.entry + eventOverhead + n
	switch {
	case a.bytes+entry <= a.maxBytes:
	case a.bytes > 0:
		return errPageFull
	case a.entry > 0 && int64(entry) > min(maxEntryEventBytes, a.reserved.Budget.MaxBytes/2):
		return errEntryTooLarge
	}
	if !a.reserved.TakeOrExceed(2 * (eventOverhead + n)) { // for the event and its encoding
		if a.bytes > 0 {
			return errPageFull
		}
		return errAnswers
	}
	if !a.takeFromClient(a.head + a.bytes + entry) {
		return errAnswers
	}
	a.entry = entry
	return nil
}

// takeFromClient reserves the client's memory for an answer of the given size, before its values are copied.
func (a *watchAnswer) takeFromClient(size int) bool {
	if a.client == nil || size <= max(a.clientBytes, transport.LargeAnswer) {
		return true
	}
	step := max(pageStep, size-a.clientBytes)
	if a.full || !a.client.Take(step) {
		a.full = true
		return false
	}
	a.clientBytes += step
	return true
}

// end adds the events to the answer, as far as they fit. It returns false if none does.
func (p *watchPart) end(a *watchAnswer) bool {
	if p.events == nil {
		return true
	}
	events, next, err := p.events.End()
	for err == nil && len(events) > 0 {
		n := 1
		for n < len(events) && events[n].Index == events[0].Index {
			n++
		}
		if err = p.addEntry(events[:n], a); err == nil {
			events = events[n:]
		}
	}
	switch {
	case err == nil:
		p.answer.Next = next
	case len(p.answer.Events) > 0: // the next request gets the rest, or the error
	case errors.Is(err, errPageFull):
		return false
	case errors.Is(err, errEntryTooLarge), errors.Is(err, fsm.ErrEventsGone):
		p.answer.Gone = true
	default:
		p.refuse(err)
	}
	return true
}

// addEntry adds all events of a log entry, or none.
func (p *watchPart) addEntry(events []fsm.Event, a *watchAnswer) error {
	a.entry = 0
	before := len(p.answer.Events)
	for i := range events {
		e, err := p.event(&events[i], a)
		if err != nil {
			clear(p.answer.Events[before:])
			p.answer.Events = p.answer.Events[:before]
			return err
		}
		p.answer.Events = append(p.answer.Events, e)
	}
	a.bytes += a.entry
	p.answer.Next = events[0].Index
	return nil
}

// event converts an event for a watcher.
func (p *watchPart) event(e *fsm.Event, a *watchAnswer) (out kv.Event, err error) {
	out = kv.Event{Kind: kv.EventDelete, Key: string(e.Key), Expired: e.Expired}
	pair := e.Pair
	switch {
	case a.keysOnly:
		pair.Value = nil
		err = a.room(len(e.Key))
	case e.Large:
		pair, err = p.present(out.Key, a)
	default:
		err = a.room(len(e.Key) + len(pair.Value))
	}
	if err != nil || !pair.Found() {
		return out, err
	}
	out.Kind = kv.EventSet
	if !a.keysOnly {
		out.Item = kv.Item{Value: pair.Value, Version: pair.Version, Type: pair.Type, TTL: time.Duration(p.r.Left(pair.End)) * time.Millisecond}
	}
	return out, nil
}

// present reads a large value, which events do not contain. It may be newer than the event.
func (p *watchPart) present(key string, a *watchAnswer) (pair fsm.Pair, err error) {
	err = p.r.Data().Get(bucketid.Of(p.watch.Bucket), []string{key}, func(_ int, now fsm.Pair) error {
		if err := a.room(len(key) + len(now.Value)); err != nil {
			return err
		}
		pair = now
		pair.Value = bytes.Clone(now.Value)
		return nil
	})
	if err != nil && !errors.Is(err, errPageFull) {
		return pair, fmt.Errorf("a large value: %w", err)
	}
	return pair, err
}
