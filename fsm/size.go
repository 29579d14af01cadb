package fsm

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// ShardBytes estimates the disk space of a shard's rows, excluding those that are still buffered.
func (s *Store) ShardBytes(shard sharding.Shard) (uint64, error) {
	sizes, err := s.ShardSizes([]sharding.Shard{shard})
	if err != nil {
		return 0, err
	}
	return sizes[0], nil
}

// StreamBytes estimates the size of a shard's Stream, which is not compressed.
func (s *Store) StreamBytes(shard sharding.Shard) (uint64, error) {
	size, err := s.ShardBytes(shard)
	if err != nil {
		return 0, err
	}
	if err := s.acquire(); err != nil {
		return 0, err
	}
	defer s.release()
	keyspace := shardSpan(s.storedKeyspace(shard))
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(keyspace.Start, keyspace.End))
	var raw, stored uint64
	for _, t := range slices.Concat(levels...) {
		if rows := t.TableStats.RawKeySize + t.TableStats.RawValueSize; rows > 0 { // Pebble loads statistics in the background
			raw += rows
			stored += t.Size
		}
	}
	if raw <= stored {
		return size, err
	}
	return uint64(float64(size) * float64(raw) / float64(stored)), err
}

// ShardSizes is ShardBytes for many shards. It looks only once for the shards that share keyspaces. If it returns an error,
// the sizes of the shards that the error does not name are still valid.
func (s *Store) ShardSizes(shards []sharding.Shard) ([]uint64, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	sizes, residents := make([]uint64, len(shards)), sync.OnceValues(s.keyspaces.residents)
	var failed []error
	for i, shard := range shards {
		var err error
		if sizes[i], err = s.keyspaces.shardBytes(shard, residents); err != nil {
			failed = append(failed, fmt.Errorf("fsm: the size of shard %d: %w", shard, err))
		}
	}
	return sizes, errors.Join(failed...)
}

func (ks *keyspaceSet) shardBytes(shard sharding.Shard, residents func() ([]resident, error)) (uint64, error) {
	whole := shardSpan(shard)
	if shard == sharding.Meta { // its rows have other meanings than those of data shards
		return ks.db.EstimateDiskUsage(whole.Start, whole.End)
	}
	rec, err := readRecord(ks.db, shard)
	if err != nil {
		return 0, err
	}
	a, err := readArea(ks.db, shard, &rec)
	if err != nil {
		return 0, err
	}
	children, err := layout.LoadChildren(pebblerow.Scan(ks.db), shard)
	if err != nil {
		return 0, err
	}
	if a.Keyspace == shard && len(children) == 0 {
		return ks.db.EstimateDiskUsage(whole.Start, whole.End)
	}
	all, err := residents()
	if err != nil {
		return 0, err
	}
	gaps, err := unowned(all, a.Keyspace)
	if err != nil {
		return 0, err
	}
	shared := sharding.Slots
	for _, gap := range gaps {
		shared -= gap.Slots()
	}
	own, rest, err := ks.sizedRanges(a)
	if err != nil {
		return 0, err
	}
	ownBytes, err := ks.diskUsage(append(own, ownRows(shard)))
	if err != nil {
		return 0, err
	}
	restBytes, err := ks.diskUsage(rest)
	return ownBytes + restBytes*uint64(a.Owned.Slots())/uint64(max(shared, 1)), err
}

// sizedBuckets is how many buckets of a shared keyspace are measured one by one. Each costs a seek, and counts as at
// least one block.
const sizedBuckets = 256

// sizedRanges returns the ranges of a keyspace that have only an area's pairs, and those of which it has a share in
// proportion to its slots: the expiries, and the buckets after sizedBuckets. A share is less exact, because the rows
// of a shard that has moved away take space until they are compacted.
func (ks *keyspaceSet) sizedRanges(a *layout.Area) (own, rest []pebble.KeyRange, err error) {
	rows, first := keyspaceRows(a.Keyspace), layout.AppendPrefix(nil, a.Keyspace, 1)
	rest = []pebble.KeyRange{{Start: rows.Start, End: first}}
	it, err := ks.db.NewIter(&pebble.IterOptions{LowerBound: first, UpperBound: rows.End})
	if err != nil {
		return nil, nil, err
	}
	for ok := it.First(); ok; {
		bucket := layout.BucketOf(it.Key())
		prefix := layout.AppendPrefix(nil, a.Keyspace, bucket)
		if len(own) == sizedBuckets {
			rest = append(rest, pebble.KeyRange{Start: prefix, End: rows.End})
			break
		}
		start, end := a.Pairs(bucket)
		own = append(own, pebble.KeyRange{Start: start, End: end})
		ok = it.SeekGE(layout.Successor(prefix))
	}
	return own, rest, it.Close()
}

func (ks *keyspaceSet) diskUsage(ranges []pebble.KeyRange) (sum uint64, err error) {
	for _, r := range ranges {
		bytes, err := ks.db.EstimateDiskUsage(r.Start, r.End)
		if err != nil {
			return 0, err
		}
		sum += bytes
	}
	return sum, nil
}
