//go:build race

package testkit

// slowdown allows for the race detector, which makes programs several times slower.
const slowdown = 5
