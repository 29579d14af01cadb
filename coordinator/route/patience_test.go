package route

import (
	"testing"
	"time"
)

func TestPatienceFollowsRecentAttempts(t *testing.T) {
	const limit = 4 * time.Second
	r := &Router{AttemptTimeout: 2 * time.Second}
	expect := func(when string, want time.Duration) {
		t.Helper()
		if got := r.Patience(limit); got != want {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}

	r.NoteAttempt(time.Millisecond, true)
	expect("on fast disks", limit)
	r.NoteAttempt(limit, false)
	expect("after an attempt was cut off", 2*limit)
	for range 100 {
		r.NoteAttempt(time.Millisecond, false)
	}
	expect("after redirections", 2*limit)
	r.NoteAttempt(7*time.Second, true)
	expect("after a slow commit", 4*limit)
	for range 10 {
		r.NoteAttempt(time.Millisecond, true)
	}
	expect("after quick commits", limit)
}
