package pebblefs

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/manykv/manykv/internal/testkit"
)

// manifestOf returns records of the given sizes as Pebble writes them, and where the last write began.
func manifestOf(t *testing.T, sizes ...int) (manifest []byte, last int) {
	var b bytes.Buffer
	w := record.NewWriter(&b)
	for _, size := range sizes {
		last = b.Len()
		_, err := w.WriteRecord(bytes.Repeat([]byte{1}, size))
		testkit.Must(t, err)
		testkit.Must(t, w.Flush())
	}
	return b.Bytes(), last
}

func TestDamagedManifestIsReported(t *testing.T) {
	manifest, _ := manifestOf(t, 30, 50, 40)
	for bit := range 8 * len(manifest) {
		damaged := bytes.Clone(manifest)
		damaged[bit/8] ^= 1 << (bit % 8)
		if verifyChunks(bytes.NewReader(damaged)) == nil {
			t.Fatalf("bit %d is flipped, want an error", bit)
		}
	}
	clear(manifest[30:60])
	if verifyChunks(bytes.NewReader(manifest)) == nil {
		t.Error("a record follows a hole, want an error")
	}
}

func TestTornManifestIsNotDamaged(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, sizes := range [][]int{
		{100, sectorBytes + 1 - 100 - 2*chunkHeaderBytes}, // the last sector has a single bit
		{manifestBlockBytes - 700, 1500},
		{manifestBlockBytes - chunkHeaderBytes - 3, 10, 600},
	} {
		for range 40 {
			torn, last := manifestOf(t, sizes...)
			for at := last - last%sectorBytes; at < len(torn); at += sectorBytes {
				if rng.IntN(2) == 0 {
					clear(torn[max(at, last):min(at+sectorBytes, len(torn))])
				}
			}
			testkit.Must(t, verifyChunks(bytes.NewReader(torn)))
			testkit.Must(t, verifyChunks(bytes.NewReader(torn[:last+rng.IntN(len(torn)-last)])))
		}
	}
}
