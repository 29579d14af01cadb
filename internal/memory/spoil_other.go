//go:build !race

package memory

// spoil has an effect only with the race detector.
func spoil([]byte) {}
