// Package invariant checks conditions that only a bug can break, and that would otherwise lose data or
// give wrong results silently.
//
// The checks run in builds with the race detector or with the tag crashpoints, which the fault tests use.
// A release has none of them, and neither has a plain go test. A check begins with Enabled, so that the
// compiler removes all of it:
//
//	if invariant.Enabled && b.used < 0 {
//		invariant.Violated("a budget has %d bytes in use", b.used)
//	}
//
// A check must not change behaviour. What bad input or a failing disk can cause needs an error instead.
package invariant

import "fmt"

// Violated panics with a description of what was found.
func Violated(format string, args ...any) {
	panic("invariant violated: " + fmt.Sprintf(format, args...))
}
