package transfer

import (
	"hash/maphash"
	"slices"
)

const (
	// maxKnown limits how many keys are remembered, in about 80 MB. Repetitions of later keys are not noticed.
	maxKnown = 4 << 20
	// maxRepeated limits how many repeated keys are named.
	maxRepeated = 3
)

// repeats counts the pairs whose key has occurred before. It remembers 64-bit hashes, of which two among millions are
// hardly ever equal.
type repeats struct {
	seed  maphash.Seed
	known map[uint64]struct{}
	pairs int64
	keys  []string // the first repeated keys
}

func newRepeats() *repeats {
	return &repeats{seed: maphash.MakeSeed(), known: make(map[uint64]struct{})}
}

func (r *repeats) add(key string) {
	hash := maphash.String(r.seed, key)
	if _, repeated := r.known[hash]; !repeated {
		if len(r.known) < maxKnown {
			r.known[hash] = struct{}{}
		}
		return
	}
	r.pairs++
	if len(r.keys) < maxRepeated && !slices.Contains(r.keys, key) {
		r.keys = append(r.keys, key)
	}
}
