package sharding

import (
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/manykv/manykv/internal/bucketid"
)

// Hashes are stored, so sum must agree with the library for every input.
func TestHashesOfAllLengths(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for n := range 600 {
		for range 50 {
			bucket, text := random.Uint64(), make([]byte, n)
			_, _ = random.Read(text) // never fails
			want := xxhash.Sum64(append(binary.BigEndian.AppendUint64(nil, bucketid.Of(bucket)), text...))
			if got := sum(bucket, string(text)); got != want {
				t.Fatalf("key %x of bucket %x has the hash %x, want %x", text, bucket, got, want)
			}
		}
	}
}

func BenchmarkHashString(b *testing.B) {
	for _, n := range []int{7, 16, 23, 36, 80, 1000} {
		key := strings.Repeat("k", n)
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			for b.Loop() {
				HashString(7, key)
			}
		})
	}
}
