package shardmem

import (
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/sharding"
)

// Missing stands for the row of a pair that is known to be missing.
var Missing = []byte{}

// Lookup is the state of looking up some keys of a bucket. Its memory can be reused.
type Lookup struct {
	Bucket uint64
	Keys   []string
	Hashes []uint64 // the hash of each key

	// Read sets the other fields.
	Rows    [][]byte     // the row of each key: nil if unknown, empty if the pair is missing
	Unknown []UnknownKey // the keys that are not in memory
	Source  Source       // describes an iterator that is opened during the call of use

	heads   map[string][]byte
	touched uint64 // receives what Touch reads, so that the compiler keeps the reads
}

// UnknownKey is a key that the value cache does not have.
type UnknownKey struct {
	Index int // position in Lookup.Keys

	rowHash uint32 // see rowtable.Hash
	first   uint64 // see rowtable.Table.First
}

// Begin prepares a new or cleared Lookup.
func (l *Lookup) Begin(bucket uint64, keys []string) {
	l.Bucket, l.Keys = bucket, keys
	l.Rows = slices.Grow(l.Rows, len(keys))[:len(keys)]
	for _, key := range keys {
		l.Hashes = append(l.Hashes, sharding.HashString(bucket, key))
	}
}

// Cleared returns a Lookup without keys, which has the memory of this one.
func (l *Lookup) Cleared() Lookup {
	clear(l.Rows)
	return Lookup{Rows: l.Rows[:0], Hashes: l.Hashes[:0], Unknown: l.Unknown[:0], Source: Source{key: l.Source.key}}
}

// DiskKey returns the disk key of the i-th key. It is valid until the next call, or until Source is used.
func (l *Lookup) DiskKey(i int) []byte {
	s := &l.Source
	s.key = layout.AppendPairKey(s.key[:0], s.Keyspace, l.Bucket, l.Hashes[i], l.Keys[i])
	return s.key
}

// Head returns the beginning of an unknown key's row, if Rows.RememberHeads has it; otherwise nil.
func (l *Lookup) Head(at []byte) []byte { return l.heads[string(at)] }

// Read looks up all keys in the value cache, the write buffer and the key filter, and calls use while they are
// locked. The rows point into their memory.
func (r *Rows) Read(l *Lookup, use func() error) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.cached.Read(l.Bucket, l.Keys, l.Rows, func() error {
		l.Source.Keyspace, l.Source.Epoch = r.keyspace(), r.epoch
		l.Unknown, l.heads = l.Unknown[:0], r.heads
		for i, row := range l.Rows {
			if row == nil {
				l.Unknown = append(l.Unknown, UnknownKey{Index: i})
			}
		}
		if len(l.Unknown) > 0 {
			r.findBuffered(l)
			r.ruleOutMissing(l)
		}
		return use()
	})
}

// findBuffered looks up the unknown keys in the write buffer. It touches their places first; see rowtable.Table.First.
func (r *Rows) findBuffered(l *Lookup) {
	hashed := false
	for _, t := range r.tables() {
		if t == nil {
			continue
		}
		for i := 0; i < len(l.Unknown) && !hashed; i++ {
			l.Unknown[i].rowHash = rowtable.Hash(l.DiskKey(l.Unknown[i].Index))
		}
		hashed = true
		for i := range l.Unknown {
			l.Unknown[i].first = t.First(l.Unknown[i].rowHash)
		}
		for i := range l.Unknown {
			l.touched += t.Touch(l.Unknown[i].first)
		}
		l.Unknown = slices.DeleteFunc(l.Unknown, func(u UnknownKey) bool {
			row := t.Find(u.rowHash, l.DiskKey(u.Index))
			switch {
			case row == nil:
				return false
			case row.Deleted():
				l.Rows[u.Index] = Missing
			default:
				l.Rows[u.Index] = row.Value()
			}
			return true
		})
	}
}
