//go:build race

package memory

// spoil overwrites a recycled buffer. Tests with the race detector then notice any later use, even if nobody takes the buffer.
func spoil(b []byte) {
	b[0] = 0xdb
	for filled := 1; filled < len(b); filled *= 2 { // the detector would check a loop over bytes one by one
		copy(b[filled:], b[:filled])
	}
}
