package shardmem

import (
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// A key that is not in memory may be on disk or missing, and Pebble takes ten times as long to tell as the value cache
// takes to find a pair. So each bucket of a shard can have a Bloom filter of its keys in Pebble, which grows with the
// bucket. One bucket at a time can also have a successor that is being built.
//
// A key that a filter lacks by mistake is a lost write. Three rules prevent that:
//
//   - Whoever writes pairs to Pebble first calls AddToFilters.
//   - These writers exclude each other and the methods that change the filters, with a lock of their own. A successor
//     is installed before its scan begins, so the scan or the writer adds each pair.
//   - Readers ask the filter under Rows.mu, and not while the buffer is bypassed. That keeps an entry
//     atomic, and covers a restore until it has discarded all filters.

// filters has the key filters of a shard.
type filters struct {
	bytes    atomic.Int64 // the size of those in byBucket
	maxBytes atomic.Int64

	// Changing byBucket needs both mu and the writers' lock, so either is enough to read it.
	mu       sync.RWMutex
	byBucket map[uint64]*bloom.Filter

	// The writers' lock guards these fields.
	next       *bloom.Filter
	nextBucket uint64
}

// Filter returns the filter of a bucket, or nil.
func (r *Rows) Filter(bucket uint64) *bloom.Filter {
	r.filters.mu.RLock()
	defer r.filters.mu.RUnlock()
	return r.filters.byBucket[bucket]
}

// FilterBytes returns the size of the filters that are in service.
func (r *Rows) FilterBytes() int64 { return r.filters.bytes.Load() }

// LimitFilters sets how far they may grow together.
func (r *Rows) LimitFilters(bytes int64) { r.filters.maxBytes.Store(bytes) }

// AddToFilters adds the key of a row that is about to be written to Pebble.
func (r *Rows) AddToFilters(key, value []byte) {
	all := &r.filters
	if value == nil || len(all.byBucket) == 0 && all.next == nil {
		return
	}
	bucket, room := layout.BucketOf(key), all.maxBytes.Load()-all.bytes.Load()
	if f := all.byBucket[bucket]; f != nil {
		f.Add(layout.HashOf(key))
		all.bytes.Add(f.Grow(room))
	}
	if all.next != nil && all.nextBucket == bucket {
		all.next.Add(layout.HashOf(key))
		all.next.Grow(room - all.next.Bytes())
	}
}

// BeginFilter installs a successor, to which the caller then adds all keys that the bucket has in Pebble.
func (r *Rows) BeginFilter(bucket uint64, f *bloom.Filter) {
	r.filters.next, r.filters.nextBucket = f, bucket
}

// EndFilter puts a complete successor into service, unless it was discarded meanwhile. It discards an incomplete one.
func (r *Rows) EndFilter(f *bloom.Filter, complete bool) {
	all := &r.filters
	if all.next != f {
		return
	}
	all.next = nil
	if complete {
		all.replace(all.nextBucket, f)
	}
}

// DiscardFilters discards the filters of some buckets, including a successor.
func (r *Rows) DiscardFilters(discard func(bucket uint64) bool) {
	all := &r.filters
	for bucket := range all.byBucket {
		if discard(bucket) {
			all.replace(bucket, nil)
		}
	}
	if all.next != nil && discard(all.nextBucket) {
		all.next = nil
	}
}

// replace gives a bucket another filter, or none.
func (all *filters) replace(bucket uint64, f *bloom.Filter) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if old := all.byBucket[bucket]; old != nil {
		all.bytes.Add(-old.Bytes())
		delete(all.byBucket, bucket)
	}
	if f != nil {
		all.bytes.Add(f.Bytes())
		all.byBucket[bucket] = f
	}
}

// ruleOutMissing resolves the unknown keys that Pebble cannot have. The caller holds mu, and has looked for them
// in the buffer.
func (r *Rows) ruleOutMissing(l *Lookup) {
	f := r.Filter(l.Bucket)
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
