package records

import (
	"bytes"
	"testing"
)

// TestPlainBytes tries every byte at every place of a word, among bytes that are nearly special.
func TestPlainBytes(t *testing.T) {
	const size = 19
	for _, other := range []byte{' ', '#', ']', 0x80, '"' | 0x80, 0xff} {
		for c := range 256 {
			for at := range size {
				b, want := bytes.Repeat([]byte{other}, size), size
				b[at] = byte(c)
				if c < ' ' || c == '"' || c == '\\' {
					want = at
				}
				if got := plainBytes(b); got != want {
					t.Fatalf("%q: got %d, want %d", b, got, want)
				}
			}
		}
	}
}
