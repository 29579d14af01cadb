package fsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// garbageShare and eagerGarbageShare: Reclaim rewrites at most this many bytes for each that it frees.
	garbageShare, eagerGarbageShare = 10, 100
	// minGarbageBytes is too little to be worth a flush.
	minGarbageBytes = 256 << 10
)

// Reclaim frees the disk space of deleted pairs wherever they take a tenth of it, or a hundredth if the disk
// is low. On a low disk it returns ErrNoRoom if scans or streams stay open. It returns how much it expects to have
// freed. Only one goroutine may call it.
func (s *Store) Reclaim(ctx context.Context) (freed int64, err error) {
	if err := s.acquire(); err != nil {
		return 0, err
	}
	defer s.release()
	ctx, cancel := s.untilClosed(ctx)
	defer cancel()
	for _, d := range s.machinesOfData() {
		if d.buffer.hasDeletions.Swap(false) {
			if err := d.drain(); err != nil {
				return 0, err
			}
		}
	}
	share := int64(garbageShare)
	if s.cfg.DiskLow() {
		share = eagerGarbageShare
	}
	notes := s.garbage.notes()
	// A compaction would move pinned pairs to the last level, where no later one may reach them.
	if s.backlog.hasPins() && !s.cfg.DiskLow() {
		return 0, nil
	}
	places := s.worthCompacting(notes, share)
	if len(places) == 0 {
		return s.reclaimTombstones(ctx, share)
	}
	if err := s.sharedFlush(allShards); err != nil {
		return 0, err
	}
	var failed error
	for _, place := range places {
		if err := s.compact(ctx, place.rows()); err != nil { // its notes stay, and other places may need less room
			failed = fmt.Errorf("fsm: freeing the space of deleted pairs: %w", err)
			if s.views.any() { // each place would wait for them
				break
			}
			continue
		}
		for at, bytes := range notes {
			if at == place || place == (spaceBucket{space: at.space}) {
				freed += bytes
				s.garbage.add(at, -bytes)
			}
		}
	}
	return freed, failed
}

// worthCompacting returns the places in which at least one in share bytes is deleted: whole spaces, or
// else single buckets.
func (s *Store) worthCompacting(notes map[spaceBucket]int64, share int64) (places []spaceBucket) {
	size := func(at spaceBucket) int64 {
		r := at.rows()
		bytes, _ := s.db.EstimateDiskUsage(r.Start, r.End) // the compaction would report an error
		return int64(bytes)
	}
	spaces := make(map[spaceBucket]int64)
	for at, bytes := range notes {
		spaces[spaceBucket{space: at.space}] += bytes
	}
	for space, bytes := range spaces {
		if bytes >= minGarbageBytes && bytes*share >= size(space) {
			places = append(places, space)
			delete(spaces, space)
		}
	}
	table := s.cfg.tableSize(compactedTableBytes) // the least that a compaction rewrites
	for at, bytes := range notes {
		if _, left := spaces[spaceBucket{space: at.space}]; left && bytes >= minGarbageBytes && bytes*share >= table && bytes*share >= size(at) {
			places = append(places, at)
		}
	}
	return places
}

// reclaimTombstones compacts the range of all tables with tombstones, if Pebble estimates that they delete one
// in share bytes of the store. That finds most deletions whose notes a restart has lost.
func (s *Store) reclaimTombstones(ctx context.Context, share int64) (freed int64, err error) {
	levels, err := s.db.SSTables()
	if err != nil {
		return 0, err
	}
	var tables []pebble.SSTableInfo
	for _, t := range slices.Concat(levels[:len(levels)-1]...) { // Pebble itself drops those in the last level
		if n := int64(t.TableStats.PointDeletionsBytesEstimate + t.TableStats.RangeDeletionsBytesEstimate); n > 0 {
			freed += n
			tables = append(tables, t)
		}
	}
	if freed < minGarbageBytes || freed*share < int64(s.db.Metrics().DiskSpaceUsage()) {
		return 0, nil
	}
	if err := s.compact(ctx, spanOf(tables)); err != nil {
		return 0, fmt.Errorf("fsm: freeing the space of deleted pairs: %w", err)
	}
	return freed, nil
}
