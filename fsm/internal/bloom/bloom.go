// Package bloom is a Bloom filter in memory, for keys that are hashed already. All bits of a key are in one word, so
// adding or finding it costs one cache miss and needs no lock (Putze, Sanders and Singler, 2007).
package bloom

import (
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
)

const (
	wordBytes = 8
	// probes is the number of bits for a key. It gives about 1 % of false positives with 12 bits of memory for
	// each key, and 0.2 % with 24.
	probes = 5
)

// Filter is a set of hashes that only grows. It is safe for concurrent use.
type Filter struct {
	words []atomic.Uint64
	seed  uint64 // gives each filter other false positives
	count atomic.Int64
}

// New returns an empty filter of about the given size.
func New(bytes int64) *Filter {
	return &Filter{seed: rand.Uint64(), words: make([]atomic.Uint64, max(bytes/wordBytes, 1))}
}

// Bytes returns the size of the filter.
func (f *Filter) Bytes() int64 { return int64(len(f.words)) * wordBytes }

// Count returns how many different hashes were added, apart from false positives.
func (f *Filter) Count() int64 { return f.count.Load() }

// Add adds a hash.
func (f *Filter) Add(hash uint64) {
	if word, mask := f.locate(hash); word.Load()&mask != mask {
		word.Or(mask)
		f.count.Add(1)
	}
}

// MayContain returns false only if the hash was never added.
func (f *Filter) MayContain(hash uint64) bool {
	word, mask := f.locate(hash)
	return word.Load()&mask == mask
}

func (f *Filter) locate(hash uint64) (word *atomic.Uint64, mask uint64) {
	const goldenRatio = 0x9e3779b97f4a7c15 // mixes the lower bits into the top ones, which may be the same for all keys
	at, _ := bits.Mul64((hash^f.seed)*goldenRatio, uint64(len(f.words)))
	for range probes {
		mask |= 1 << (hash % 64)
		hash /= 64
	}
	return &f.words[at], mask
}
