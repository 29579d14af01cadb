package keyfilter

import "maps"

const (
	// bucketBytes is about what a bucket takes in the maps of a Set, and filterBytes what a filter takes besides its blocks.
	bucketBytes, filterBytes = 32, 96
	// MinBytes is the size of the smallest filter.
	MinBytes = filterBytes + blockBytes
	// idlePeriods is how many calls of Age make an unused filter idle. After only one, it may have had no time to be used.
	idlePeriods = 2
)

// size returns the memory of a filter, which may be nil.
func (f *filter) size() int64 {
	switch {
	case f == nil:
		return 0
	case f.previous != nil:
		return filterBytes + f.bytes() + f.previous.bytes()
	}
	return filterBytes + f.bytes()
}

// Bytes returns the memory of the set.
func (s *Set) Bytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.size()
}

func (s *Set) size() int64 { return s.bytes + bucketBytes*int64(len(s.byBucket)+len(s.stored)) }

func (s *Set) free() int64 { return s.maxBytes() - s.size() }

// limitBuckets makes the set sparse if tracking all buckets takes half of its memory. The caller holds both locks.
func (s *Set) limitBuckets() {
	if s.sparse || s.size()-s.bytes <= s.maxBytes()/2 {
		return
	}
	filters := make(map[uint64]*filter) // a new map, because maps never shrink
	for bucket, f := range s.byBucket {
		if f != nil {
			filters[bucket] = f
		}
	}
	s.byBucket, s.stored, s.sparse = filters, nil, true
}

// Age begins a new period. A filter is idle if no caller has asked for its bucket's missing keys in this period or the last.
func (s *Set) Age() { s.period.Add(1) }

func (s *Set) noteUse(f *filter) {
	if period := s.period.Load(); f.used.Load() != period { // so that readers rarely write to memory that they share
		f.used.Store(period)
	}
}

func (s *Set) isIdle(f *filter) bool { return f.used.Load() <= s.period.Load()-idlePeriods }

// Status describes the filter of a bucket. It is the zero value if there is none.
type Status struct {
	Bytes    int64
	Keys     int64  // about how many keys it has, including those that were deleted
	Scanned  uint64 // the hash at which a scan must continue, unless it is complete
	Complete bool
	InUse    bool  // it is not idle; see Age
	Futile   int64 // the sum of NoteFutile
}

// Status returns the status of a bucket's filter.
func (s *Set) Status(bucket uint64) Status {
	s.changing.Lock()
	defer s.changing.Unlock()
	f := s.byBucket[bucket]
	if f == nil {
		return Status{}
	}
	return Status{Bytes: f.size(), Keys: f.keys, Scanned: f.scanned, Complete: f.complete, InUse: !s.isIdle(f), Futile: f.futile}
}

// NoteFutile counts missing keys that a bucket's filter did not rule out. It keeps the sum only for a complete filter.
func (s *Set) NoteFutile(bucket uint64, lookups int64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	f := s.byBucket[bucket]
	if f == nil {
		return
	}
	s.noteUse(f)
	if f.complete {
		f.futile += lookups
	}
}

// MakeRoom discards idle filters until so many bytes are free, and returns how many are. It discards others only if
// the set exceeds its limit.
func (s *Set) MakeRoom(bytes int64) (free int64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.mu.Lock()
	s.limitBuckets() // the limit may have shrunk
	s.mu.Unlock()
	s.discardUntil(bytes, s.isIdle)
	s.discardUntil(0, func(*filter) bool { return true })
	return s.free()
}

// discardUntil needs changing.
func (s *Set) discardUntil(free int64, may func(*filter) bool) {
	for bucket, f := range s.byBucket {
		if s.free() >= free {
			return
		}
		if f != nil && may(f) {
			s.mu.Lock()
			s.put(bucket, nil)
			s.mu.Unlock()
		}
	}
}

// Discard leaves a bucket without a filter until Restart.
func (s *Set) Discard(bucket uint64) {
	defer s.lock()()
	s.put(bucket, nil)
}

// Forget removes the buckets that will never be read again. It calls dropped under the set's locks, so that no
// answer outlives a Reset.
func (s *Set) Forget(dropped func(bucket uint64) bool) {
	defer s.lock()()
	for bucket, f := range s.byBucket {
		if dropped(bucket) {
			s.bytes -= f.size()
			delete(s.byBucket, bucket)
		}
	}
	maps.DeleteFunc(s.stored, func(bucket uint64, _ bool) bool { return dropped(bucket) })
}
