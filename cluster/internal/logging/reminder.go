package logging

import (
	"time"
)

// Reminder limits repeated log lines: a new reason is logged at once, the same one only now and
// then. The zero value logs the first reason at once. Only one goroutine at a time may use it.
type Reminder struct {
	last string
	next time.Time
}

const (
	// remindAfter is how long a node searches before it logs what it has tried.
	remindAfter = 10 * time.Second
	// remindEvery is how often it logs the same reason again.
	remindEvery = time.Minute
)

// NewReminder returns a reminder that repeats the first reason sooner than later ones.
func NewReminder() *Reminder { return &Reminder{next: time.Now().Add(remindAfter)} }

// Due reports whether to log a reason now.
func (r *Reminder) Due(why string) bool {
	now := time.Now()
	if now.After(r.next) {
		r.last, r.next = why, now.Add(remindEvery)
		return true
	}
	if why == r.last {
		return false
	}
	r.last = why
	return true
}
