package keyfilter

import (
	"sync"
	"sync/atomic"
)

// Set has the filters of one shard. It is safe for concurrent use.
type Set struct {
	maxBytes func() int64
	onFull   func(bucket uint64)
	period   atomic.Int64 // see Age

	// Changing the fields below, or a filter, needs both locks, so either is enough to read them. Readers therefore
	// continue while a table is doubled.
	changing sync.Mutex
	mu       sync.RWMutex

	// byBucket maps each bucket written or scanned since Reset to its filter, or to nil if the filter did not fit.
	byBucket map[uint64]*filter
	// stored has the other buckets with pairs on disk. It is nil while they are unknown.
	stored map[uint64]bool
	// sparse is set if there was no room to track all buckets. byBucket then has only filters, and only Restart adds one.
	sparse bool
	bytes  int64  // the size of the filters
	now    Ticket // advances with each Reset and Restart
	reset  Ticket // its value after the last Reset

	touched prefix // only needs changing; see table.touch
}

// filter has the hashes that were written to a bucket since it started, and those that scans have found.
type filter struct {
	table
	started  Ticket
	scanned  uint64 // it has all smaller hashes of the bucket
	complete bool   // it has all hashes
	previous *table // the complete table that it replaces, until it is complete itself; usually nil

	futile int64        // see NoteFutile; only needs Set.changing
	used   atomic.Int64 // the last period in which callers asked for missing keys; 0 if they never did
}

// New returns a set that knows nothing until Reset. Its filters grow while they fit into maxBytes. It calls onFull when a
// bucket needs more memory, whether or not there is any. Neither function may block or call the set.
func New(maxBytes func() int64, onFull func(bucket uint64)) *Set {
	s := &Set{maxBytes: maxBytes, onFull: onFull, byBucket: make(map[uint64]*filter)}
	s.period.Store(idlePeriods)
	return s
}

// lock takes both locks.
func (s *Set) lock() (unlock func()) {
	s.changing.Lock()
	s.mu.Lock()
	return func() {
		s.mu.Unlock()
		s.changing.Unlock()
	}
}

// Reset discards all filters, because the shard has other pairs now. empty says that it has none.
func (s *Set) Reset(empty bool) {
	defer s.lock()()
	s.byBucket, s.bytes = make(map[uint64]*filter), 0
	s.stored, s.sparse = nil, false
	if empty {
		s.stored = make(map[uint64]bool)
	}
	s.now.time++
	s.reset = s.now
}

// isEmpty reports whether a bucket that is not in byBucket is known to have no pairs.
func (s *Set) isEmpty(bucket uint64) bool { return s.stored != nil && !s.stored[bucket] }

// Reader looks up hashes of one bucket. The set does not change until Close.
type Reader struct {
	set    *Set
	filter *filter
	empty  bool
}

// Read returns a Reader, which the caller must close soon.
func (s *Set) Read(bucket uint64) Reader {
	s.mu.RLock()
	f, known := s.byBucket[bucket]
	return Reader{set: s, filter: f, empty: !known && s.isEmpty(bucket)}
}

// Close ends the lookups.
func (r Reader) Close() { r.set.mu.RUnlock() }

// Touch reads the memory that RulesOut needs for a hash. A loop of these calls overlaps their cache misses, if the caller keeps the results.
func (r Reader) Touch(hash uint64) uint64 {
	if r.filter == nil {
		return 0
	}
	b, _ := r.filter.locate(hash)
	return uint64(b[0])
}

// RulesOut reports whether the bucket certainly has no pair with this hash on disk.
func (r Reader) RulesOut(hash uint64) bool {
	f := r.filter
	if f == nil {
		return r.empty
	}
	t := f.previous
	if f.complete || hash < f.scanned {
		t = &f.table
	}
	if t == nil || t.mayContain(hash) {
		return false
	}
	r.set.noteUse(f)
	return true
}

// Add adds the hashes of pairs that are about to be written to disk. Readers wait meanwhile, so they should be a few hundred at most.
func (s *Set) Add(bucket uint64, hashes []uint64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	f := s.open(bucket)
	if f == nil {
		return
	}
	if f.previous != nil {
		s.mu.Lock()
		for _, hash := range hashes {
			f.previous.add(hash)
		}
		s.mu.Unlock()
	}
	s.add(bucket, f, hashes)
}

// open returns the filter of a bucket, or nil. If nothing was written to the bucket since Reset, it starts one, which
// is as good as if it had started then. The caller holds changing.
func (s *Set) open(bucket uint64) *filter {
	f, known := s.byBucket[bucket]
	if known || s.sparse {
		return f
	}
	if s.free() >= bucketBytes+MinBytes {
		f = &filter{table: newTable(blockBytes), started: s.reset, complete: s.isEmpty(bucket)}
	} else {
		s.onFull(bucket)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(bucket, f)
	s.limitBuckets()
	return f
}

// put gives a bucket another filter, or none. The caller holds both locks.
func (s *Set) put(bucket uint64, f *filter) {
	s.bytes += f.size() - s.byBucket[bucket].size()
	s.byBucket[bucket] = f
	delete(s.stored, bucket)
	if f == nil && s.sparse {
		delete(s.byBucket, bucket)
	}
}

// add grows the filter as needed, and discards it if that is impossible for too long. The caller holds changing.
func (s *Set) add(bucket uint64, f *filter, hashes []uint64) (kept bool) {
	s.touched += f.touch(hashes)
	for len(hashes) > 0 {
		s.grow(f)
		limit := int64(fullKeys)
		if f.holds(fullKeys) {
			limit = uselessKeys
		}
		s.mu.Lock()
		for ; len(hashes) > 0 && !f.holds(limit); hashes = hashes[1:] {
			f.add(hashes[0])
		}
		useless := f.holds(uselessKeys)
		if useless {
			s.put(bucket, nil)
		}
		s.mu.Unlock()
		if useless {
			return false
		}
		if f.holds(limit) {
			s.onFull(bucket)
		}
	}
	return true
}

// grow doubles a full filter if there is room. The caller holds changing.
func (s *Set) grow(f *filter) {
	if !f.holds(fullKeys) || s.free() < f.bytes() {
		return
	}
	larger := f.doubled()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += larger.bytes() - f.bytes()
	f.table = larger
}
