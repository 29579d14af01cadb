package keyfilter

import "iter"

// Ticket is a moment in the life of a Set. A scan takes one before it opens its iterator.
type Ticket struct{ time uint64 }

func (t Ticket) before(other Ticket) bool { return t.time < other.time }

// Ticket returns the current moment.
func (s *Set) Ticket() Ticket {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.now
}

// List tells the set which buckets an iterator has found on disk; it may name more. All others were empty, so their
// filters need no scan.
func (s *Set) List(ticket Ticket, found iter.Seq[uint64]) {
	defer s.lock()()
	if ticket.before(s.reset) || s.sparse {
		return
	}
	s.stored = make(map[uint64]bool)
	for bucket := range found {
		s.stored[bucket] = true
	}
	for bucket, f := range s.byBucket {
		if f != nil && !s.stored[bucket] && !ticket.before(f.started) {
			s.finish(f)
		}
		delete(s.stored, bucket)
	}
	s.limitBuckets()
}

// finish marks a filter as complete. The caller holds both locks.
func (s *Set) finish(f *filter) {
	s.bytes -= f.size()
	f.complete, f.previous = true, nil
	s.bytes += f.size()
}

// Restart gives a bucket an empty filter of the given size, for a scan to fill. If there is room for both, the old
// one answers for the hashes that the scan has not reached. Restart does nothing if the new one does not fit.
func (s *Set) Restart(bucket uint64, bytes int64) {
	f := &filter{table: newTable(bytes - filterBytes)}
	defer s.lock()()
	old := s.byBucket[bucket]
	if f.size() > s.free()+old.size() {
		return
	}
	if old != nil && old.complete && f.size() <= s.free() {
		previous := old.table
		f.previous = &previous
	}
	s.now.time++
	f.started = s.now
	s.noteUse(f)
	s.put(bucket, f)
}

// scanHashes is how many hashes a Scan collects before it adds them.
const scanHashes = 256

// Scan fills filters with the pairs of one iterator, which come in the order of buckets and hashes.
type Scan struct {
	set    *Set
	ticket Ticket
	bucket uint64 // 0 between buckets
	from   uint64 // the iterator has returned no other pairs of the bucket from this hash on
	hashes []uint64
}

// Scan begins a scan. The caller then opens the iterator, and calls Seek with its first position.
func (s *Set) Scan() *Scan { return &Scan{set: s, ticket: s.Ticket()} }

// Seek says that the iterator starts at a hash of a bucket.
func (c *Scan) Seek(bucket, hash uint64) { c.bucket, c.from = bucket, hash }

// Add notes the iterator's next pair. A scan that will continue with another iterator must also add the pair at which it stops.
func (c *Scan) Add(bucket, hash uint64) {
	if bucket != c.bucket {
		c.EndBucket()
		c.bucket = bucket
	}
	c.hashes = append(c.hashes, hash)
	if len(c.hashes) == scanHashes {
		c.Flush()
	}
}

// Flush adds the noted pairs to their filter.
func (c *Scan) Flush() {
	if len(c.hashes) > 0 {
		c.fill(false)
		c.from, c.hashes = c.hashes[len(c.hashes)-1], c.hashes[:0]
	}
}

// EndBucket says that the iterator has left the current bucket, without an error and without skipping any of its pairs.
func (c *Scan) EndBucket() {
	if c.bucket != 0 {
		c.fill(true)
	}
	c.bucket, c.from, c.hashes = 0, 0, c.hashes[:0]
}

// Skip says that the iterator is in a bucket, and will pass over the rest of it.
func (c *Scan) Skip(bucket uint64) {
	if bucket == c.bucket {
		c.Flush()
		c.bucket = 0
	}
	c.EndBucket()
}

func (c *Scan) fill(last bool) {
	s := c.set
	s.changing.Lock()
	defer s.changing.Unlock()
	f := s.byBucket[c.bucket]
	if len(c.hashes) > 0 { // an empty bucket needs no filter
		f = s.open(c.bucket)
	}
	if f == nil || f.complete || c.ticket.before(f.started) || c.from > f.scanned {
		return
	}
	if !s.add(c.bucket, f, c.hashes) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if last {
		s.finish(f)
	} else {
		f.scanned = max(f.scanned, c.hashes[len(c.hashes)-1])
	}
}
