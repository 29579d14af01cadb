package fsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// garbageShare and eagerGarbageShare: Reclaim rewrites at most this many bytes for each that it frees.
	garbageShare, eagerGarbageShare = 10, 100
	// minGarbageBytes is too little to be worth a flush.
	minGarbageBytes = 256 << 10
)

// Reclaim frees the disk space of deleted pairs wherever they take a tenth of it, or a hundredth if the disk
// is low. On a low disk it also waits while scans or streams are open. It returns how much it expects to have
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
	places := s.worthCompacting(notes, share)
	for at, bytes := range notes {
		if slices.Contains(places, at) || slices.Contains(places, spaceBucket{space: at.space}) {
			freed += bytes
			s.garbage.add(at, -bytes) // after an error, fromTombstones finds them again
		}
	}
	var ranges []pebble.KeyRange
	for _, at := range places {
		ranges = append(ranges, at.rows())
	}
	if len(ranges) == 0 {
		if ranges, freed, err = s.fromTombstones(share); err != nil || len(ranges) == 0 {
			return 0, err
		}
	}
	if err := s.sharedFlush(); err != nil {
		return 0, err
	}
	for _, r := range ranges {
		if err := s.compact(ctx, r); err != nil {
			return 0, fmt.Errorf("fsm: freeing the space of deleted pairs: %w", err)
		}
	}
	return freed, nil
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

// fromTombstones returns the range of all tables with tombstones, if Pebble estimates that they delete one
// in share bytes of the store. That finds the deletions whose notes a restart has lost.
func (s *Store) fromTombstones(share int64) (ranges []pebble.KeyRange, deleted int64, err error) {
	levels, err := s.db.SSTables()
	var all pebble.KeyRange
	for _, level := range levels[:max(len(levels)-1, 0)] { // Pebble itself drops those in the last level
		for i := range level {
			t := &level[i]
			if n := int64(t.TableStats.PointDeletionsBytesEstimate + t.TableStats.RangeDeletionsBytesEstimate); n > 0 {
				deleted += n
				if all.Start == nil || bytes.Compare(t.Smallest.UserKey, all.Start) < 0 {
					all.Start = t.Smallest.UserKey
				}
				if end := append(slices.Clip(t.Largest.UserKey), 0); bytes.Compare(end, all.End) > 0 {
					all.End = end
				}
			}
		}
	}
	if size := int64(s.db.Metrics().DiskSpaceUsage()); err != nil || deleted < minGarbageBytes || deleted*share < size {
		return nil, 0, err
	}
	return []pebble.KeyRange{all}, deleted, nil
}

// compact moves a range to the last level. It proceeds table by table, so that each step needs little free
// space and leaves more for the next.
func (s *Store) compact(ctx context.Context, r pebble.KeyRange) error {
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(r.Start, r.End))
	if err != nil {
		return err
	}
	var ends [][]byte
	for _, t := range levels[len(levels)-1] {
		if end := t.Largest.UserKey; bytes.Compare(end, r.End) < 0 {
			ends = append(ends, end)
		}
	}
	start, skipped := r.Start, error(nil)
	for _, end := range append(ends, r.End) {
		if bytes.Compare(start, end) >= 0 {
			continue
		}
		for s.cfg.DiskLow() && s.hasViews() { // they keep the old tables, so the step would only use space
			if !wait.For(ctx, roomPoll) {
				return context.Cause(ctx)
			}
		}
		switch err := s.db.Compact(ctx, start, end, false); {
		case errors.Is(err, ErrNoRoom): // a later step may need less
			skipped = err
		case err != nil:
			return err
		}
		start = append(slices.Clip(end), 0)
	}
	return skipped
}

// untilClosed returns a context that also ends with the store, because Close waits for calls in progress.
func (s *Store) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.done, func() { cancel(context.Cause(s.done)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
