package fsm

import (
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// A key that is not in memory may be on disk or missing, and Pebble takes ten times as long to tell as the value cache
// takes to find a pair. So a shard whose callers often ask for missing keys gets a Bloom filter of all its keys in Pebble.
//
// A key that the filter lacks by mistake is a lost write. Three rules prevent that:
//
//   - Whoever writes pairs to Pebble holds the buffer's pebbleMu, and first adds them to the filter and to its successor.
//   - A successor is installed under that lock before its scan begins, so the scan or the writer adds each pair.
//   - Readers ask the filter under the buffer's lock, and not while the buffer is bypassed. That keeps an entry
//     atomic, and covers a restore until it has discarded both filters.
//
// A filter cannot forget deleted keys or grow, so keyfilterbuild.go replaces it when that pays.

// reviewLookups is the number of futile lookups after which a shard asks TendCache whether it needs a new filter.
const reviewLookups = 1024

// keyFilters has the filters of a shard. Both pointers change only under the buffer's pebbleMu.
type keyFilters struct {
	current atomic.Pointer[bloom.Filter] // nil if there is none
	next    atomic.Pointer[bloom.Filter] // the successor that is being built, or nil
	futile  atomic.Int64                 // the lookups in Pebble that have found nothing since the last build

	// Only TendCache uses these fields.
	scanned  Place // where the scan for next continues
	reviewed int64 // the value of futile at the last review
	capacity int64 // the number of keys for which the newest filter was made
}

// bytes returns the size of the current filter.
func (k *keyFilters) bytes() int64 {
	if f := k.current.Load(); f != nil {
		return f.Bytes()
	}
	return 0
}

// add adds the key of a row that is about to be written to Pebble. The caller holds the buffer's pebbleMu.
func (k *keyFilters) add(key, value []byte) {
	for _, f := range [...]*bloom.Filter{k.current.Load(), k.next.Load()} {
		if f != nil && value != nil && layout.BucketOf(key) != 0 {
			f.Add(layout.HashOf(key))
		}
	}
}

func (d *Data) discardKeyFilters() {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.keyFilters.current.Store(nil)
	d.keyFilters.next.Store(nil)
}

// noteFutileLookup is called when Pebble did not have a pair.
func (d *Data) noteFutileLookup() {
	if d.keyFilters.futile.Add(1)%reviewLookups == 0 {
		d.store.due.cache.Raise()
	}
}

// ruleOutMissing resolves the unknown keys that Pebble cannot have. The caller holds the buffer's lock,
// and has looked for them in the buffer.
func (r *partRead) ruleOutMissing() {
	f := r.Data.keyFilters.current.Load()
	if f == nil || r.Data.buffer.bypassed {
		return
	}
	unknown := r.unknown[:0]
	for _, l := range r.unknown {
		if f.MayContain(r.hashes[l.index]) {
			unknown = append(unknown, l)
		} else {
			r.rows[l.index] = missingRow
		}
	}
	r.unknown = unknown
}
