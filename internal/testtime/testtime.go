// Package testtime says how long tests wait, and skips slow ones. It is only for tests.
package testtime

import (
	"testing"
	"time"
)

// Limit bounds a test's wait for something that takes seconds. It leaves room for a busy machine, and
// still lets a test that hangs fail soon.
const Limit = slowdown * time.Minute

// SkipIfShort skips a slow test if go test has the flag -short. `make test-race` passes that flag, because the race
// detector makes simulations and tests with much data up to ten times slower. `make test-race-all` runs them.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}
