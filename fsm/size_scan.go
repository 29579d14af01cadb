package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/sizesample"
	"github.com/manykv/manykv/sharding"
)

// A scan reads Pebble without any lock, so what it finds may be outdated. It therefore notes the buffered rows and all
// later writes, and applies them to the sample after its own pairs.

const (
	// scansAtOnce is how many buckets share a step, and so a pass over the write buffer.
	scansAtOnce = 64
	// scanStep is the time after which a step begins no further bucket.
	scanStep = 20 * time.Millisecond
	// minScanBytes and maxScanBytes limit what a step reads of one bucket.
	minScanBytes, maxScanBytes = 64 << 10, 8 << 20
	// scanRowBytes is what a pair counts for in these limits, besides its own bytes.
	scanRowBytes = 100
	// widenBytes is how much of its large buckets a shard reads to find rare large values. With six shards,
	// that is about 200 values of the largest size.
	widenBytes = 256 << 20
)

// bucketScan reads the pairs of a bucket within a range of ranks.
type bucketScan struct {
	bucket             uint64
	sample             *sizesample.Sample
	fills              bool // the sample has too few pairs; otherwise the scan looks for large values
	from, end          uint64
	maxPairs, maxBytes int // read lowers end to keep to them

	buffered []sizesample.Pair // the rows of the write buffer, oldest first
	// deleted has the deletions among them. Their pairs don't count towards maxPairs, or it could take
	// hundreds of steps to fill a sample, each with a pass over the buffer.
	deleted []sizesample.Pair
	pairs   []sizesample.Pair
}

// SamplesDue receives a value when a shard has lost its samples. Deletions can also make SampleBuckets due.
func (s *Store) SamplesDue() <-chan struct{} { return s.due.samples }

// SampleBuckets takes one short step towards good estimates of the buckets' sizes, and returns false if there was nothing
// to do. Thin samples come first; the search for rare large values takes much longer. The caller sets the pace.
// Only one goroutine may call it.
func (s *Store) SampleBuckets() (worked bool, err error) {
	if err := s.acquire(); err != nil {
		return false, err
	}
	defer s.release()
	for _, widen := range []bool{false, true} {
		for _, d := range s.intactData() { // in random order, so all shards advance
			if worked, err = d.sampleStep(widen); unlessDamage(err) != nil {
				return false, fmt.Errorf("fsm: sampling the buckets of shard %d: %w", d.shard, err)
			}
			if worked {
				return true, nil
			}
		}
	}
	return false, nil
}

func (d *Data) sampleStep(widen bool) (worked bool, err error) {
	s := &d.samples
	a, listed, scans := s.plan(widen)
	if listed && len(scans) == 0 {
		return false, nil
	}
	defer s.endScans()
	buckets := d.readBuffer(a, scans)
	if buckets == nil {
		return true, nil // the next step tries again
	}
	ticket := d.memory.Filters().Ticket()
	it, current, err := d.iterate(nil)
	if err != nil {
		return false, err
	}
	defer d.store.reads.End(d.store.reads.Begin())
	if current != a { // the samples are about to be reset
		return false, it.Close()
	}
	if !listed {
		listBuckets(it, a, buckets)
	}
	began := time.Now()
	for i := range scans {
		scans[i].read(it, a)
		if time.Since(began) > scanStep {
			scans = scans[:i+1]
			break
		}
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return false, err
	}
	if !listed { // the key filters need the same list
		d.memory.Filters().List(ticket, maps.Keys(buckets))
	}
	s.merge(a, scans, buckets, d.state.IsDropped)
	return true, nil
}

// plan chooses the scans of a step, and begins to note the writes to their buckets.
func (s *bucketSamples) plan(widen bool) (a *layout.Area, listed bool, scans []bucketScan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.listed:
	case widen:
		scans = s.planWidening()
	default:
		scans = s.planFilling()
	}
	s.written = make(map[uint64][]sizesample.Pair, len(scans))
	for i := range scans {
		s.written[scans[i].bucket] = nil
	}
	return s.area, s.listed, scans
}

func (s *bucketSamples) planFilling() (scans []bucketScan) {
	for bucket := range s.due {
		sample, size := s.byBucket[bucket], s.size(bucket)
		starved := sample.Review(size)
		s.widened = s.widened && sample.Wide
		if !starved {
			delete(s.due, bucket)
			continue
		}
		scans = append(scans, bucketScan{
			bucket: bucket, sample: sample, fills: true, from: sample.Whole(), end: sizesample.End, maxPairs: size, maxBytes: maxScanBytes,
		})
		if len(scans) == scansAtOnce {
			break
		}
	}
	return scans
}

// planWidening doubles the scanned part of some buckets. Those that are not scanned completely share widenBytes equally.
func (s *bucketSamples) planWidening() (scans []bucketScan) {
	if s.widened {
		return nil
	}
	partial := 0
	for _, sample := range s.byBucket {
		if sample.Scanned() < sizesample.End {
			partial++
		}
	}
	for bucket, sample := range s.byBucket {
		from := sample.Scanned()
		if from == sizesample.End || !sample.Known() {
			continue
		}
		keys, bytes := sample.Estimate()
		scanned := (bytes + keys*scanRowBytes) * float64(from) / sizesample.End
		if scanned >= float64(widenBytes/partial) {
			sample.Wide, sample.WasWide = true, true
			continue
		}
		more := min(max(scanned, minScanBytes), maxScanBytes)
		end := min(float64(from)*(1+more/max(scanned, 1)), sizesample.End)
		scans = append(scans, bucketScan{
			bucket: bucket, sample: sample, from: from, end: max(uint64(end), from+1), maxPairs: maxScanBytes, maxBytes: int(more),
		})
		if len(scans) == scansAtOnce {
			break
		}
	}
	s.widened = len(scans) == 0
	return scans
}

func (s *bucketSamples) endScans() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written = nil
}

// readBuffer gives each scan the buffered rows in its range, and returns the buckets in the write buffer.
// It lets writes through meanwhile, and returns nil if rows have left the buffer.
func (d *Data) readBuffer(a *layout.Area, scans []bucketScan) (buckets map[uint64]*bucketScan) {
	buckets = make(map[uint64]*bucketScan)
	for i := range scans {
		buckets[scans[i].bucket] = &scans[i]
	}
	var last uint64
	var scan *bucketScan // that of the last bucket, or nil
	complete := d.memory.EachBuffered(func(key, value []byte) {
		bucket := layout.BucketOf(key)
		if bucket != 0 && bucket != last {
			last, scan = bucket, buckets[bucket]
			buckets[bucket] = scan
		}
		if bucket != 0 && scan != nil {
			scan.noteBuffered(sampledPair(a, key, value))
		}
	})
	if !complete {
		return nil
	}
	return buckets
}

// listBuckets adds an entry to found for each bucket of an area's keyspace.
func listBuckets(it *pebble.Iterator, a *layout.Area, found map[uint64]*bucketScan) {
	first := layout.AppendPrefix(nil, a.Keyspace, 1)
	it.SetBounds(first, keyspaceRows(a.Keyspace).End)
	for ok := it.First(); ok; {
		at := keyspaceBucketOf(it.Key())
		found[at.bucket] = nil
		ok = it.SeekGE(at.rows().End)
	}
}

func (c *bucketScan) noteBuffered(pair sizesample.Pair) {
	if pair.Rank() < c.from || pair.Rank() >= c.end { // the scan changes nothing there
		return
	}
	c.buffered = append(c.buffered, pair)
	if c.fills && pair.Weight() == 0 {
		c.deleted = append(c.deleted, pair)
	}
}

// read collects the pairs. An error ends it early, and stays in the iterator.
func (c *bucketScan) read(it *pebble.Iterator, a *layout.Area) {
	if it.Error() != nil { // a seek would clear it
		return
	}
	slices.Sort(c.deleted)
	start, end := a.Pairs(c.bucket)
	it.SetBounds(start, end)
	seek := func(hash uint64) bool {
		return it.SeekGE(binary.BigEndian.AppendUint64(start[:layout.BucketBytes:layout.BucketBytes], hash))
	}
	slots, bytes, passed := stratumSlots(a, c.bucket), 0, 0
	skipped := c.from * slots * rankHashes
	for ok := seek(sharding.FirstHash(a.Owned.First) + skipped); ok; {
		pair := sampledPair(a, it.Key(), it.Value())
		stratum := stratum(a, c.bucket, layout.HashOf(it.Key()))
		_, deleted := slices.BinarySearch(c.deleted, sizesample.Deleted(pair.Rank()))
		switch {
		case pair.Rank() < c.from:
			ok = seek(stratum + skipped)
		case pair.Rank() >= c.end:
			ok = uint64(sharding.SlotOf(stratum))+slots <= uint64(a.Owned.Last) && seek(stratum+slotHashes+skipped)
		case deleted && passed < c.maxBytes:
			passed += pair.Weight() + scanRowBytes
			ok = it.Next()
		default:
			c.pairs = append(c.pairs, pair)
			bytes += pair.Weight() + scanRowBytes
			if len(c.pairs) > c.maxPairs+c.maxPairs/4 || bytes > c.maxBytes+c.maxBytes/4 {
				bytes = c.cut()
			}
			ok = it.Next()
		}
	}
}

// cut keeps the pairs with the lowest ranks that are within the limits, but at least one, and returns their bytes.
func (c *bucketScan) cut() (bytes int) {
	slices.Sort(c.pairs)
	for i, pair := range c.pairs {
		if i > 0 && pair.Rank() > c.pairs[i-1].Rank() && (i >= c.maxPairs || bytes >= c.maxBytes) {
			c.end, c.pairs = pair.Rank(), c.pairs[:i]
			break
		}
		bytes += pair.Weight() + scanRowBytes
	}
	return bytes
}

// merge adds the results of a step to the samples, unless they were reset meanwhile.
func (s *bucketSamples) merge(a *layout.Area, scans []bucketScan, buckets map[uint64]*bucketScan, dropped func(bucket uint64) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.area != a {
		return
	}
	if !s.listed {
		for bucket := range buckets {
			if !dropped(bucket) {
				s.of(bucket)
			}
		}
		s.listed = true
	}
	for i := range scans {
		c, size := &scans[i], s.size(scans[i].bucket)
		switch {
		case s.byBucket[c.bucket] != c.sample, c.fills && c.sample.Whole() != c.from: // it was dropped, or writes have filled it
			continue
		case c.fills:
			c.sample.Fill(c.pairs, c.end, size)
		default:
			c.sample.Widen(c.pairs, c.end, size)
		}
		for _, pair := range slices.Concat(c.buffered, s.written[c.bucket]) {
			c.sample.Write(pair, size)
		}
		s.due[c.bucket] = struct{}{} // the writes may have been deletions
	}
}
