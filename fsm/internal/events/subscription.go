package events

import (
	"slices"
	"sort"
)

// Request selects events and says who receives them.
type Request struct {
	Bucket uint64
	Prefix string // selects keys that begin with it
	After  uint64 // selects events of later entries

	// Visit receives the events in order, until it returns false: some during Subscribe, and the rest during End.
	// It may keep their keys and rows, but not change them.
	Visit func(Event) (more bool)
	// Wake is called when there are events; now is true if no more will follow. It must return immediately.
	Wake func(now bool)
}

// Subscription collects the events that a Request selects, both existing and new ones.
type Subscription struct {
	request Request
	log     *Log
	found   bool // Visit has received an event
	full    bool // Visit has returned false

	list      *sharedList
	begin     int  // where its events begin in list.data
	hadEvents bool // list already had events for it
}

// Subscribe starts a subscription. It returns nil if some events after r.After are no longer kept.
func (l *Log) Subscribe(r Request) *Subscription {
	s := &Subscription{request: r, log: l}
	chunks, ok := l.enter(s)
	if !ok {
		return nil
	}
	for _, c := range chunks {
		s.search(c.data)
	}
	if s.found || s.hadEvents {
		r.Wake(s.full)
		return s
	}
	// There are no events between r.After and the list. Record that, because the subscriber asks from there again
	// if its response is lost.
	l.mu.Lock()
	defer l.mu.Unlock()
	s.list.since = min(s.list.since, r.After)
	return s
}

// End visits the remaining events, and returns the index up to which they are complete unless Visit has
// returned false. It must be called once.
func (s *Subscription) End() (to uint64) {
	added, to := s.log.leave(s)
	s.search(added)
	return to
}

// search visits the selected ones of some encoded events.
func (s *Subscription) search(data []byte) {
	r := &s.request
	for len(data) > 0 && !s.full {
		var e Event
		e, data = decode(data)
		if e.Index > r.After && e.Bucket == r.Bucket && len(e.Key) >= len(r.Prefix) && string(e.Key[:len(r.Prefix)]) == r.Prefix {
			s.found, s.full = true, !r.Visit(e)
		}
	}
}

// enter adds a subscription to its list, and returns the chunks that it must search for older events.
func (l *Log) enter(s *Subscription) (older []chunk, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	unchanged := l.changed[s.request.Bucket%bucketSlots] <= s.request.After
	if s.request.After < l.from && !unchanged && !l.shared.covers(&s.request) {
		return nil, false
	}
	if l.shared.enter(s, l.to) || unchanged {
		return nil, true
	}
	return l.chunksAfter(s.request.After), true
}

// chunksAfter returns the chunks with events after an index. They stay valid. The caller holds mu.
func (l *Log) chunksAfter(index uint64) []chunk {
	first := sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].last > index })
	for i := first; i < len(l.chunks); i++ {
		l.chunks[i].searched = true
	}
	return slices.Clone(l.chunks[first:])
}

// leave removes a subscription. It returns the events that its list has for it, and the index up to
// which they are complete.
func (l *Log) leave(s *Subscription) (added []byte, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shared.leave(s)
	if s.list.ended {
		return s.list.data[s.begin:], s.list.end
	}
	return s.list.data[s.begin:], l.to
}
