// Package timestamp records when something last happened.
package timestamp

import (
	"sync/atomic"
	"time"
)

// Last is the time of the last event of some kind, if there was one. It is safe for concurrent use.
type Last struct{ at atomic.Pointer[time.Time] }

// Set records an event.
func (t *Last) Set() { t.at.Store(new(time.Now())) }

// Clear forgets the event.
func (t *Last) Clear() { t.at.Store(nil) }

// IsSet reports whether there was an event.
func (t *Last) IsSet() bool { return t.at.Load() != nil }

// Within reports whether there was an event less than a period ago.
func (t *Last) Within(period time.Duration) bool {
	at := t.at.Load()
	return at != nil && time.Since(*at) < period
}

// OlderThan reports whether there was an event, and more than a period has passed since.
func (t *Last) OlderThan(period time.Duration) bool {
	at := t.at.Load()
	return at != nil && time.Since(*at) > period
}
