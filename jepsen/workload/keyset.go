package workload

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/manykv/manykv/kv"
)

// presence says whether a listing must have a key.
type presence uint8

const (
	absent presence = iota
	present
	// uncertain: the key is being set or deleted, may expire, or had a write of unknown outcome.
	uncertain
)

// keyState is the presence of a key, and the time since which it has had it.
type keyState struct {
	is    presence
	since uint64
}

// keySet tracks which keys a bucket has, and checks listings against that. A key may have only one write in
// progress, and none after one of unknown outcome. The zero value is empty. It is safe for concurrent use.
type keySet struct {
	mu    sync.Mutex // guards the fields below
	keys  map[string]keyState
	clock uint64 // the number of writes that have ended
}

// now returns the time to pass to a check. Call it before the listing begins.
func (s *keySet) now() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clock
}

// write records the start of a write that gives distinct keys a presence. Call end with its outcomes. Keys that
// have this presence already keep it throughout: overwriting a key must not hide it.
func (s *keySet) write(keys []string, to presence) (end func([]kv.Outcome)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys = make(map[string]keyState)
	}
	before := make([]keyState, len(keys))
	for i, key := range keys {
		before[i] = s.keys[key]
		if before[i].is != to {
			s.keys[key] = keyState{is: uncertain}
		}
	}
	return func(outcomes []kv.Outcome) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.clock++
		for i, key := range keys {
			switch {
			case before[i].is == to, outcomes[i] == kv.OutcomeNotApplied:
				s.keys[key] = before[i]
			case outcomes[i] == kv.OutcomeApplied:
				s.keys[key] = keyState{is: to, since: s.clock}
			}
		}
	}
}

// during returns the presence that the key has had all the time since began.
func (k keyState) during(began uint64) presence {
	if k.since > began {
		return uncertain
	}
	return k.is
}

func inRange(r kv.Range, key string) bool {
	return strings.HasPrefix(key, r.Prefix) && key >= r.From && (r.To == "" || key < r.To)
}

// checkKeys checks a complete listing of a range, which must be in byte order.
func (s *keySet) checkKeys(r kv.Range, began uint64, listed []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, key := range listed {
		switch {
		case i > 0 && key <= listed[i-1]:
			return fmt.Errorf("%w: key %q follows %q", errWrongListing, key, listed[i-1])
		case !inRange(r, key):
			return fmt.Errorf("%w: key %q is outside the range", errWrongListing, key)
		case s.keys[key].during(began) == absent:
			return fmt.Errorf("%w: key %q was deleted before it began, or never set", errWrongListing, key)
		}
	}
	for key, state := range s.keys {
		if state.during(began) != present || !inRange(r, key) {
			continue
		}
		if _, found := slices.BinarySearch(listed, key); !found {
			return fmt.Errorf("%w: key %q is missing, although it was set before and not deleted", errWrongListing, key)
		}
	}
	return nil
}

// checkCount checks the number of keys in a range.
func (s *keySet) checkCount(r kv.Range, began uint64, count int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys [uncertain + 1]int
	for key, state := range s.keys {
		if inRange(r, key) {
			keys[state.during(began)]++
		}
	}
	if lowest, highest := keys[present], keys[present]+keys[uncertain]; count < lowest || count > highest {
		return fmt.Errorf("%w: it counts %d keys, want %d to %d", errWrongListing, count, lowest, highest)
	}
	return nil
}
