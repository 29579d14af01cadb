package shardmem

import (
	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// A key that is not in memory may be on disk or missing, and Pebble takes ten times as long to tell as the value cache
// takes to find a pair. So a shard can have a Bloom filter of all its keys in Pebble, and a successor that is being built.
//
// A key that the filter lacks by mistake is a lost write. Three rules prevent that:
//
//   - Whoever writes pairs to Pebble first calls AddToFilters.
//   - These writers exclude the methods that change the filters, with a lock of their own. A successor is installed
//     before its scan begins, so the scan or the writer adds each pair.
//   - Readers ask the filter under mu, and not while the buffer is bypassed. That keeps an entry
//     atomic, and covers a restore until it has discarded both filters.

// Filters returns the filter and its successor. Either may be nil.
func (r *Rows) Filters() (current, next *bloom.Filter) { return r.filter.Load(), r.nextFilter.Load() }

// AddToFilters adds the key of a row that is about to be written to Pebble.
func (r *Rows) AddToFilters(key, value []byte) {
	for _, f := range [...]*bloom.Filter{r.filter.Load(), r.nextFilter.Load()} {
		if f != nil && value != nil && layout.BucketOf(key) != 0 {
			f.Add(layout.HashOf(key))
		}
	}
}

// BeginFilter installs a successor, to which the caller then adds all keys in Pebble.
func (r *Rows) BeginFilter(f *bloom.Filter) { r.nextFilter.Store(f) }

// EndFilter puts a complete successor into service, unless it was discarded meanwhile. It discards an incomplete one.
func (r *Rows) EndFilter(f *bloom.Filter, complete bool) {
	if r.nextFilter.CompareAndSwap(f, nil) && complete {
		r.filter.Store(f)
	}
}

// DiscardFilters discards the filter and its successor.
func (r *Rows) DiscardFilters() {
	r.filter.Store(nil)
	r.nextFilter.Store(nil)
}

// ruleOutMissing resolves the unknown keys that Pebble cannot have. The caller holds mu, and has looked for them
// in the buffer.
func (r *Rows) ruleOutMissing(l *Lookup) {
	f := r.filter.Load()
	if f == nil || r.bypassed {
		return
	}
	unknown := l.Unknown[:0]
	for _, u := range l.Unknown {
		if f.MayContain(l.Hashes[u.Index]) {
			unknown = append(unknown, u)
		} else {
			l.Rows[u.Index] = Missing
		}
	}
	l.Unknown = unknown
}
