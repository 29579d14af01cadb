//go:build !crashpoints

package failpoint

// Enabled reports whether this build has crash points.
const Enabled = false

// Point does nothing in this build.
func Point(string) {}
