package fsm

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// notableShare is the inverse of the smallest share of a shard for which LargestSlot searches.
const notableShare = 16

// SlotShare is the part of a shard that one slot of one bucket takes. No split can divide it.
type SlotShare struct {
	Bucket uint64
	Slot   uint16
	Share  float64 // the slot's fraction of the shard's pairs on disk, from 0 to 1
}

// LargestSlot finds a bucket with one slot, or a hash tag, that takes a notable part of a data shard. It returns the zero
// value if there is none. The caller applies the share to the shard's size, because a pair's expiry and index row
// are stored elsewhere, but go where the pair goes.
func (s *Store) LargestSlot(shard sharding.Shard) (SlotShare, error) {
	if err := s.acquire(); err != nil {
		return SlotShare{}, err
	}
	defer s.release()
	largest, err := s.keyspaces.largestSlot(shard)
	if err != nil {
		return SlotShare{}, fmt.Errorf("fsm: the largest slot of shard %d: %w", shard, err)
	}
	return largest, nil
}

func (ks *keyspaceSet) largestSlot(shard sharding.Shard) (largest SlotShare, err error) {
	rec, err := readRecord(ks.db, shard)
	if err != nil {
		return largest, err
	}
	a, err := readArea(ks.db, shard, &rec)
	if err != nil {
		return largest, err
	}
	sizes, total, err := ks.lastBuckets(a)
	if err != nil {
		return largest, err
	}
	minBytes := total / notableShare
	for _, b := range sizes {
		if b.bucket&sharding.HashTags == 0 || b.bytes <= minBytes {
			continue
		}
		slot, bytes, err := ks.heavySlot(a, b.bucket, minBytes)
		if err != nil {
			return SlotShare{}, err
		}
		if bytes > minBytes {
			largest, minBytes = SlotShare{b.bucket, slot, min(float64(bytes)/float64(total), 1)}, bytes
		}
	}
	return largest, nil
}

// bucketBytes is the disk space of a bucket's pairs in an area.
type bucketBytes struct{ bucket, bytes uint64 }

// lastBuckets measures up to sizedBuckets buckets of an area, and all its pairs. It goes backwards, because the buckets with
// one slot have the highest IDs, followed by those with hash tags. It returns nothing if there are neither.
func (ks *keyspaceSet) lastBuckets(a *layout.Area) (sizes []bucketBytes, total uint64, err error) {
	first := layout.AppendPrefix(nil, a.Keyspace, 1)
	it, err := ks.db.NewIter(&pebble.IterOptions{LowerBound: first, UpperBound: keyspaceRows(a.Keyspace).End})
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	ok := it.Last()
	if !ok || layout.BucketOf(it.Key())&sharding.HashTags == 0 {
		return nil, 0, nil
	}
	for ; ok && len(sizes) < sizedBuckets; ok = it.SeekLT(layout.AppendPrefix(nil, a.Keyspace, sizes[len(sizes)-1].bucket)) {
		bucket := layout.BucketOf(it.Key())
		bytes, err := ks.db.EstimateDiskUsage(a.Pairs(bucket))
		if err != nil {
			return nil, 0, err
		}
		sizes = append(sizes, bucketBytes{bucket, bytes})
		total += bytes
	}
	if !ok {
		return sizes, total, nil
	}
	rest, err := ks.db.EstimateDiskUsage(first, it.Key()) // includes the pairs of other shards in the keyspace, which errs towards a split
	return sizes, total + rest, err
}

// heavySlot follows the larger half of a bucket's pairs down to one slot, so it finds any slot that has most
// of them. It gives up, and returns at most minBytes, once a half is that small.
func (ks *keyspaceSet) heavySlot(a *layout.Area, bucket, minBytes uint64) (slot uint16, bytes uint64, err error) {
	measure := func(slots sharding.Range) (uint64, error) {
		return ks.db.EstimateDiskUsage((&layout.Area{Keyspace: a.Keyspace, Owned: slots}).Pairs(bucket))
	}
	slots := a.Owned
	if bucket&sharding.OneSlot != 0 {
		slot = sharding.SlotOf(sharding.HashString(bucket, ""))
		if !slots.Contains(slot) {
			return 0, 0, nil
		}
		slots = sharding.Range{First: slot, Last: slot}
	}
	bytes, err = measure(slots)
	for err == nil && slots.Slots() > 1 && bytes > minBytes {
		low, high := sharding.Range{First: slots.First, Last: slots.Middle() - 1}, sharding.Range{First: slots.Middle(), Last: slots.Last}
		lowBytes, lowErr := measure(low)
		highBytes, highErr := measure(high)
		err = errors.Join(lowErr, highErr)
		slots, bytes = low, lowBytes
		if highBytes > lowBytes {
			slots, bytes = high, highBytes
		}
	}
	return slots.First, bytes, err
}
