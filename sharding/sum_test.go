package sharding

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestHashesOfAllLengths(t *testing.T) {
	text := strings.Repeat("0123456789", 20)
	for n := range len(text) {
		want := xxhash.Sum64(append(binary.BigEndian.AppendUint64(nil, 7), text[:n]...))
		if got := HashString(7, text[:n]); got != want {
			t.Errorf("a key of %d bytes has the hash %x, want %x", n, got, want)
		}
	}
}

func BenchmarkHashString(b *testing.B) {
	for b.Loop() {
		HashString(7, "key:000000012345")
	}
}
