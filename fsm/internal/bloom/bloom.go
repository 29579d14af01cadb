// Package bloom is a Bloom filter in memory, for keys that are hashed already. All bits of a key are in one word, so
// adding or finding it costs one cache miss and needs no lock (Putze, Sanders and Singler, 2007).
//
// A full filter can grow by a larger segment, and a lookup then checks one word in each segment.
package bloom

import (
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
)

const (
	// KeyBytes is the memory for each key of a full segment.
	KeyBytes = 3
	// growth is the size of a new segment, as a multiple of all earlier ones. Their false positives add up, so they must be few.
	growth    = 2
	wordBytes = 8
	// probes is the number of bits for a key. It gives about 1 % of false positives with 12 bits of memory for
	// each key, and 0.2 % with 24.
	probes = 5
)

// Filter is a set of hashes that only grows. It is safe for concurrent use.
type Filter struct{ newest atomic.Pointer[segment] }

type segment struct {
	words []atomic.Uint64
	seed  uint64       // gives each segment other false positives
	count atomic.Int64 // the hashes that were added to it
	older *segment
	bytes int64 // including the older segments
}

// New returns an empty filter of about the given size.
func New(bytes int64) *Filter {
	f := new(Filter)
	f.newest.Store(newSegment(bytes))
	return f
}

func newSegment(bytes int64) *segment {
	words := max(bytes/wordBytes, 1)
	return &segment{seed: rand.Uint64(), words: make([]atomic.Uint64, words), bytes: words * wordBytes}
}

// Bytes returns the size of the filter.
func (f *Filter) Bytes() int64 { return f.newest.Load().bytes }

// Grow adds at most maxBytes to a filter that is full, and returns how many. It adds nothing unless that doubles the size,
// because a small segment would soon match every hash. Calls of Grow must not overlap.
func (f *Filter) Grow(maxBytes int64) (added int64) {
	full := f.newest.Load()
	if full.count.Load()*KeyBytes < int64(len(full.words))*wordBytes || maxBytes < full.bytes {
		return 0
	}
	s := newSegment(min(growth*full.bytes, maxBytes))
	s.older = full
	s.bytes += full.bytes
	f.newest.Store(s)
	return s.bytes - full.bytes
}

// Add adds a hash.
func (f *Filter) Add(hash uint64) {
	if f.MayContain(hash) { // otherwise overwritten keys would fill each new segment
		return
	}
	s := f.newest.Load()
	word, mask := s.locate(hash)
	word.Or(mask)
	s.count.Add(1)
}

// MayContain returns false only if the hash was never added.
func (f *Filter) MayContain(hash uint64) bool {
	for s := f.newest.Load(); s != nil; s = s.older {
		if word, mask := s.locate(hash); word.Load()&mask == mask {
			return true
		}
	}
	return false
}

func (s *segment) locate(hash uint64) (word *atomic.Uint64, mask uint64) {
	const goldenRatio = 0x9e3779b97f4a7c15 // mixes the lower bits into the top ones, which may be the same for all keys
	at, _ := bits.Mul64((hash^s.seed)*goldenRatio, uint64(len(s.words)))
	for range probes {
		mask |= 1 << (hash % 64)
		hash /= 64
	}
	return &s.words[at], mask
}
