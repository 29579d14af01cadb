package shardmem

import (
	"github.com/manykv/manykv/fsm/internal/keyfilter"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// A key that is not in memory may be on disk or missing, and Pebble takes ten times as long to tell as the value cache
// takes to find a pair. So each bucket of a shard has a filter of its keys in Pebble; package keyfilter has its rules.
// A key enters the filter only when it leaves the write buffer, so one that is overwritten or deleted there costs
// nothing. Caching missing keys would not help, because most are asked for only once.
//
// Readers ask the filter under Rows.mu, and not while the buffer is bypassed. That keeps an entry atomic, and covers
// a restore until it has reset the filters.

// pendingHashes is how many keys enter a filter at once. Their cache misses overlap, and they share one lock.
const pendingHashes = 256

// filters has the key filters of a shard.
type filters struct {
	set *keyfilter.Set

	// These keys have yet to enter the set. The lock that excludes other writers to Pebble guards them.
	bucket uint64
	hashes []uint64
}

// Filters returns the key filters.
func (r *Rows) Filters() *keyfilter.Set { return r.filters.set }

// AddToFilters notes the key of a row that is about to be written to Pebble. FlushFilters must precede that write.
func (r *Rows) AddToFilters(key, value []byte) {
	f, bucket := &r.filters, layout.BucketOf(key)
	if value == nil || bucket == 0 { // a deletion, or one of the machine's own rows
		return
	}
	if bucket != f.bucket || len(f.hashes) == pendingHashes {
		r.FlushFilters()
		f.bucket = bucket
	}
	f.hashes = append(f.hashes, layout.HashOf(key))
}

// FlushFilters adds the keys that AddToFilters has noted.
func (r *Rows) FlushFilters() {
	if f := &r.filters; len(f.hashes) > 0 {
		f.set.Add(f.bucket, f.hashes)
		f.hashes = f.hashes[:0]
	}
}

// ruleOutMissing resolves the unknown keys that Pebble cannot have. The caller holds mu, and has looked for them
// in the buffer.
func (r *Rows) ruleOutMissing(l *Lookup) {
	if len(l.Unknown) == 0 || r.bypassed {
		return
	}
	filter := r.filters.set.Read(l.Bucket)
	defer filter.Close()
	for _, u := range l.Unknown {
		l.touched += filter.Touch(l.Hashes[u.Index])
	}
	unknown := l.Unknown[:0]
	for _, u := range l.Unknown {
		if filter.RulesOut(l.Hashes[u.Index]) {
			l.Rows[u.Index] = Missing
		} else {
			unknown = append(unknown, u)
		}
	}
	l.Unknown = unknown
}

// MayBeStored reports whether Pebble may have the pair with a disk key. The caller excludes other writers to Pebble.
func (r *Rows) MayBeStored(at []byte) bool {
	filter := r.filters.set.Read(layout.BucketOf(at))
	defer filter.Close()
	return !filter.RulesOut(layout.HashOf(at))
}
