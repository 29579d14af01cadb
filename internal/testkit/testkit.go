// Package testkit has the helpers that the tests of all packages share. It imports nothing else of this module, so
// that any package's own tests can use it.
package testkit

import (
	"flag"
	"testing"
	"time"
)

const (
	// Limit bounds a test's wait for something that takes seconds. It leaves room for a busy machine, and
	// still lets a test that hangs fail soon.
	Limit = slowdown * time.Minute

	// The pause between two checks of a condition doubles from minPause to maxPause. Most conditions hold within
	// milliseconds, and the others should not keep a processor busy.
	minPause = time.Millisecond
	maxPause = 20 * time.Millisecond
)

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually calls check until it returns "". Any other result says what is still missing. After Limit, the test
// fails with the last result.
func Eventually(t testing.TB, check func() (missing string)) {
	t.Helper()
	EventuallyWithin(t, Limit, check)
}

// EventuallyWithin is Eventually with another time limit.
func EventuallyWithin(t testing.TB, limit time.Duration, check func() (missing string)) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		missing := check()
		if missing == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %s", limit, missing)
		}
		time.Sleep(pause)
	}
}

// Await is Eventually for a condition that needs no explanation beyond what the test waits for.
func Await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Eventually(t, func() string {
		if holds() {
			return ""
		}
		return "still waiting for this: " + what
	})
}

// Slow skips a test unless go test has the flag -run. That keeps `make test-all` quick, and plain `go test ./...` within
// its time limit.
func Slow(t *testing.T) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skip("slow: select it with -run, or use make test-slow")
	}
}

// SkipIfShort skips a slow test if go test has the flag -short. `make test-race` passes that flag, because the race
// detector makes simulations and tests with much data up to ten times slower. `make test-race-all` runs them.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}
