// Package testtime says how long tests wait. It is only for tests.
package testtime

import "time"

// Limit bounds a test's wait for something that takes seconds. It leaves room for a busy machine, and
// still lets a test that hangs fail soon.
const Limit = slowdown * time.Minute
