//go:build !mutants

package seededbug

// Enabled reports whether defects can be enabled in this build.
const Enabled = false

// On returns false in this build.
func On(Name) bool { return false }
