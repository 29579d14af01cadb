package fsm

import (
	"errors"
	"fmt"
	"sync"

	"github.com/manykv/manykv/sharding"
)

// ShardBytes estimates the disk space of a shard's rows, excluding those that are still buffered. Shards
// that share a space have parts of it in proportion to their slots.
func (s *Store) ShardBytes(shard sharding.Shard) (uint64, error) {
	sizes, err := s.ShardSizes([]sharding.Shard{shard})
	if err != nil {
		return 0, err
	}
	return sizes[0], nil
}

// ShardSizes is ShardBytes for many shards. It looks only once for the shards that share spaces. If it returns an error,
// the sizes of the shards that the error does not name are still valid.
func (s *Store) ShardSizes(shards []sharding.Shard) ([]uint64, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	sizes, residents := make([]uint64, len(shards)), sync.OnceValues(s.residents)
	var failed []error
	for i, shard := range shards {
		var err error
		if sizes[i], err = s.shardBytes(shard, residents); err != nil {
			failed = append(failed, fmt.Errorf("fsm: the size of shard %d: %w", shard, err))
		}
	}
	return sizes, errors.Join(failed...)
}

func (s *Store) shardBytes(shard sharding.Shard, residents func() ([]resident, error)) (uint64, error) {
	whole := shardSpan(shard)
	if shard == sharding.Meta { // its rows have other meanings than those of data shards
		return s.db.EstimateDiskUsage(whole.Start, whole.End)
	}
	rec, err := readRecord(s.db, shard)
	if err != nil {
		return 0, err
	}
	a, err := readArea(s.db, shard, &rec)
	if err != nil {
		return 0, err
	}
	children, err := loadChildren(s.db, shard)
	if err != nil {
		return 0, err
	}
	if a.space == shard && len(children) == 0 {
		return s.db.EstimateDiskUsage(whole.Start, whole.End)
	}
	all, err := residents()
	if err != nil {
		return 0, err
	}
	gaps, err := unowned(all, a.space)
	if err != nil {
		return 0, err
	}
	shared := sharding.Slots
	for _, gap := range gaps {
		shared -= gap.Slots()
	}
	own, rows := ownRows(shard), spaceRows(a.space)
	ownBytes, err := s.db.EstimateDiskUsage(own.Start, own.End)
	if err != nil {
		return 0, err
	}
	bytes, err := s.db.EstimateDiskUsage(rows.Start, rows.End)
	return ownBytes + bytes*uint64(a.owned.Slots())/uint64(max(shared, 1)), err
}
