package fsm

import (
	"encoding/binary"
	"math"
	"sync"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/sizesample"
	"github.com/manykv/manykv/sharding"
)

// Writes don't read old values, so they cannot keep a count of a bucket's keys and bytes. Instead, each replica keeps
// a sample of every bucket in memory, which follows the applied rows. size_scan.go fills the samples after a start, and
// after deletions have thinned them out.
//
// The size of Pebble's tables would not do: it includes overwritten values, and has no count of keys. Samples are not
// replicated, so a wrong estimate can only refuse or admit a write. Until the scan ends, estimates err on the low side,
// so that a restart cannot trigger a quota.

const (
	// samplePairs is the size of a bucket's sample in all shards together. A sample is filled when it falls to two
	// thirds of that, where its standard error is 5 %.
	samplePairs = 600
	// minSamplePairs is its least size in one shard.
	minSamplePairs = 8
	// fullSamples is the number of buckets in a shard from which their samples get smaller, to limit the memory.
	fullSamples = 10_000
)

// BucketSize is how much of a bucket a shard holds.
type BucketSize struct {
	Keys, Bytes int64
	Estimated   bool
	Early       bool // since a start or a split, too little was read to find rare large values, so Bytes may be too low
}

// bucketSamples has the samples of a shard's buckets.
type bucketSamples struct {
	mu       sync.Mutex   // guards the fields below; no other lock is taken inside it
	area     *layout.Area // the area that they describe
	byBucket map[uint64]*sizesample.Sample
	listed   bool                         // byBucket has all buckets of the shard, so one without a sample is empty
	due      map[uint64]struct{}          // buckets whose samples may have too few pairs
	widened  bool                         // no scan for large values is due
	written  map[uint64][]sizesample.Pair // for each bucket that is being scanned, the writes since the scan began
}

// resetSamples discards the samples, because the shard has other rows or slots.
func (d *Data) resetSamples() {
	s := &d.samples
	s.mu.Lock()
	defer s.mu.Unlock()
	s.area = d.state.Area()
	s.byBucket = make(map[uint64]*sizesample.Sample)
	s.due = make(map[uint64]struct{})
	s.listed = false
	s.widened = false
	d.store.due.samples.Raise()
}

// size returns how many pairs the shard's sample of a bucket should have. The caller holds mu.
func (s *bucketSamples) size(bucket uint64) int {
	size := samplePairs * fullSamples / max(len(s.byBucket), fullSamples)
	if bucket&sharding.HashTags == 0 { // otherwise one shard may have all keys
		size = size * s.area.Owned.Slots() / sharding.Slots
	}
	return max(size, minSamplePairs)
}

// of returns the sample of a bucket, which it creates if necessary. The caller holds mu.
func (s *bucketSamples) of(bucket uint64) *sizesample.Sample {
	sample := s.byBucket[bucket]
	switch {
	case sample != nil:
		return sample
	case s.listed:
		sample = sizesample.OfEmpty()
	default:
		sample = new(sizesample.Sample)
		s.due[bucket] = struct{}{}
	}
	s.byBucket[bucket] = sample
	return sample
}

// sampleRows updates the samples with a batch. Readers must already see its rows: a scan that begins later
// relies on that.
func (d *Data) sampleRows(b *rowBatch) {
	s := &d.samples
	if s.area != d.state.Area() { // only this goroutine changes either
		d.resetSamples()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var bucket uint64
	var sample *sizesample.Sample
	var size int
	var scanning bool
	for i := range b.rows {
		r := &b.rows[i]
		id := keyspaceBucketOf(r.Key).bucket
		if id == 0 || r.HeadOnly { // a new TTL does not change the size
			continue
		}
		if id != bucket {
			bucket = id
			sample = s.of(id)
			size = s.size(id)
			_, scanning = s.written[id]
		}
		pair := sampledPair(s.area, r.Key, r.Value)
		if sample.Write(pair, size) && !sample.Exact() {
			s.due[id] = struct{}{}
		}
		if scanning {
			s.written[id] = append(s.written[id], pair)
		}
	}
	for _, dropped := range b.dropped {
		delete(s.byBucket, dropped.bucket)
		delete(s.due, dropped.bucket)
	}
}

// Ranks order the keys within a stratum: a range of hashes over which the keys are spread evenly. That is the whole
// shard or, since hash tags fill some slots more than others, each slot.

var (
	slotHashes = sharding.FirstHash(1)
	rankHashes = slotHashes / sizesample.End // hashes of a slot with the same rank
)

// stratumSlots returns the number of slots in each stratum of a bucket.
func stratumSlots(a *layout.Area, bucket uint64) uint64 {
	if bucket&sharding.HashTags != 0 {
		return 1
	}
	return uint64(a.Owned.Slots())
}

// stratum returns the first hash of the stratum that has a hash.
func stratum(a *layout.Area, bucket, hash uint64) uint64 {
	if bucket&sharding.HashTags != 0 {
		return sharding.FirstHash(sharding.SlotOf(hash))
	}
	return sharding.FirstHash(a.Owned.First)
}

// sampledPair returns what a sample needs to know of a pair's row. value is nil if the row is deleted.
func sampledPair(a *layout.Area, key, value []byte) sizesample.Pair {
	bucket, hash := layout.BucketOf(key), layout.HashOf(key)
	rank := (hash - stratum(a, bucket, hash)) / (stratumSlots(a, bucket) * rankHashes)
	if len(value) < layout.VersionBytes {
		return sizesample.Deleted(rank)
	}
	head := layout.HeadBytes(binary.BigEndian.Uint64(value) & layout.ExpiryMark)
	return sizesample.Stored(rank, len(key)-layout.PairBytes+max(len(value)-head, 0))
}

// AddSizes adds the shard's part of some buckets to sizes; of all buckets if only is nil. It returns the slots
// that it has measured. After a start, a split or a restore, ok is false and nothing is added until SampleBuckets has
// read some pairs of each bucket.
func (d *Data) AddSizes(sizes map[uint64]BucketSize, only []uint64) (slots sharding.Range, ok bool) {
	s := &d.samples
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.listed {
		return sharding.Range{}, false
	}
	wanted := s.byBucket
	if only != nil {
		wanted = make(map[uint64]*sizesample.Sample, len(only))
		for _, bucket := range only {
			if sample := s.byBucket[bucket]; sample != nil {
				wanted[bucket] = sample
			}
		}
	}
	for bucket := range s.due {
		if sample := wanted[bucket]; sample != nil && !sample.Known() {
			return sharding.Range{}, false
		}
	}
	for bucket, sample := range wanted {
		keys, bytes := sample.Estimate()
		sum := sizes[bucket]
		sum.Keys += int64(math.Round(keys))
		sum.Bytes += int64(math.Round(bytes))
		sum.Estimated = sum.Estimated || !sample.Exact()
		sum.Early = sum.Early || !sample.WasWide
		sizes[bucket] = sum
	}
	return s.area.Owned, true
}
