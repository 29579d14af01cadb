package transfer

import (
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/manykv/manykv/internal/records"
)

// In a sequence of pairs, a later value of a key replaces an earlier one on purpose, so an import only counts such keys.
// But the rows of a table have no such order. If it has a key twice, the column is probably wrong, and rows would be lost.

// uniqueKeys refuses a key that has occurred before. It must know all keys, so it keeps only their 64-bit hashes.
type uniqueKeys struct {
	input *records.Options
	seed  maphash.Seed
	lines map[uint64]int
}

// wantsUniqueKeys reports whether a repeated key is an error in an input of a format.
func wantsUniqueKeys(o *records.Options, f records.Format) bool {
	isTable := f == records.CSV || f == records.Parquet || o.KeyColumn != "" || o.ValueColumn != ""
	return isTable && !o.Accepts(records.RepeatedKeys)
}

func (u *uniqueKeys) add(r *records.Record) error {
	hash := maphash.String(u.seed, r.Key)
	line, repeated := u.lines[hash]
	if !repeated {
		u.lines[hash] = r.Line
		return nil
	}
	earlier := "an earlier row" // it may be in another part
	if r.Part == "" {
		earlier = fmt.Sprintf("%s %d", r.Format.Unit(), line)
	}
	return u.input.Refuse(records.RepeatedKeys, "the key %.64q is in %s too, and only its last row would remain: check the key column", r.Key, earlier)
}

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
