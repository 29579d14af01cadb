package main

import (
	"testing"
	"time"
)

func TestRatiosLeaveOutTheReactionTime(t *testing.T) {
	const phase = 2 * time.Second
	var all samples
	for start := -2 * phase; start < reactionTime+phase; start += 100 * time.Millisecond {
		took := time.Second
		switch {
		case start < -100*time.Millisecond: // the last call before the fault runs into it
			took = 2 * time.Millisecond
		case start == reactionTime:
			took = 8 * time.Millisecond
		case start > reactionTime:
			took = 3 * time.Millisecond
		}
		all = append(all, sample{start: start, took: took})
	}
	if got, want := latenciesOf(all, phase).String(), "**1.5** / **4.0** (2.0 / 2.0)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
