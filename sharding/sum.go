package sharding

import (
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/manykv/manykv/internal/bucketid"
)

// The constants of the XXH64 algorithm.
const (
	prime1 = 0x9e3779b185ebca87
	prime2 = 0xc2b2ae3d27d4eb4f
	prime3 = 0x165667b19e3779f9
	prime4 = 0x85ebca77c2b2ae63
	prime5 = 0x27d4eb2f165667c5

	// stripeBytes is the length from which XXH64 uses four accumulators.
	stripeBytes = 32
)

const idBytes = 8

// sum returns the xxhash64 of a bucket id and a text.
func sum(bucket uint64, text string) uint64 {
	id := bucketid.Of(bucket)
	if idBytes+len(text) < stripeBytes {
		return sumShort(id, text)
	}
	var b [96]byte
	binary.BigEndian.PutUint64(b[:], id)
	if len(text) <= len(b)-idBytes { // copying is faster than a Digest
		return xxhash.Sum64(b[:idBytes+copy(b[idBytes:], text)])
	}
	var d xxhash.Digest
	d.Reset()
	d.Write(b[:idBytes])
	d.WriteString(text)
	return d.Sum64()
}

// sumShort is XXH64 for less than a stripe. The library needs the id and the text in one buffer, and for so few bytes,
// joining them takes as long as hashing them.
func sumShort(id uint64, text string) uint64 {
	h := mixWord(prime5+uint64(idBytes+len(text)), bits.ReverseBytes64(id))
	for ; len(text) >= 8; text = text[8:] {
		h = mixWord(h, binary.LittleEndian.Uint64([]byte(text[:8])))
	}
	if len(text) >= 4 {
		h ^= uint64(binary.LittleEndian.Uint32([]byte(text[:4]))) * prime1
		h = bits.RotateLeft64(h, 23)*prime2 + prime3
		text = text[4:]
	}
	for i := range len(text) {
		h ^= uint64(text[i]) * prime5
		h = bits.RotateLeft64(h, 11) * prime1
	}
	h = (h ^ h>>33) * prime2
	h = (h ^ h>>29) * prime3
	return h ^ h>>32
}

// mixWord adds eight bytes to a hash.
func mixWord(h, word uint64) uint64 {
	h ^= bits.RotateLeft64(word*prime2, 31) * prime1
	return bits.RotateLeft64(h, 27)*prime1 + prime4
}
