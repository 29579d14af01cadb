package fsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A compaction takes whole tables, and all tables that overlap them. A table of an upper level spans many of
// the last one, so even a narrow range can need far more space than is free. The store then cuts the upper
// tables at both ends of the range. Pebble does that without copying when it excises a key, here one that no
// row can have. Each step then needs room for about two tables.

const (
	// stepTables is how many tables make a step where the last level has none.
	stepTables = 2
	// rewrittenTables is the most tables that are worth rewriting to free the file of one.
	rewrittenTables = 4
	// viewWait is how long a step waits for scans and streams. Those that take longer usually take much longer.
	viewWait = 10 * time.Second
)

// CompactAll moves all rows to the last level, which frees the space of every deleted or overwritten row, whether
// the store has noted it or not. It is for a full disk: it needs little free space, but may rewrite the whole store.
func (s *Store) CompactAll(ctx context.Context) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	ctx, cancel := s.untilClosed(ctx)
	defer cancel()
	if err := s.compactUpperLevels(ctx); err != nil { // first, because it makes room for the flush
		return err
	}
	if err := s.sharedFlush(allShards); err != nil {
		return err
	}
	if err := s.compactUpperLevels(ctx); err != nil {
		return err
	}
	s.compactions.manual.Add(1)
	defer s.endManualCompaction()
	return s.rewriteParts(ctx) // those that cuts, restores and drops have left beside their ranges
}

func (s *Store) compactUpperLevels(ctx context.Context) error {
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	upper := slices.Concat(levels[:len(levels)-1]...)
	if len(upper) == 0 {
		return nil
	}
	if err := s.compactSteps(ctx, spanOf(upper), true); err != nil {
		return fmt.Errorf("fsm: compacting the store: %w", err)
	}
	return nil
}

// spanOf returns the smallest range that contains the tables.
func spanOf(tables []pebble.SSTableInfo) (r pebble.KeyRange) {
	for i := range tables {
		t := &tables[i]
		if i == 0 || bytes.Compare(t.Smallest.UserKey, r.Start) < 0 {
			r.Start = t.Smallest.UserKey
		}
		if end := keyAfter(t.Largest.UserKey); bytes.Compare(end, r.End) > 0 {
			r.End = end
		}
	}
	return r
}

// keyAfter returns the smallest key that is greater than key.
func keyAfter(key []byte) []byte { return append(slices.Clip(key), 0) }

// compact moves a range to the last level. It proceeds table by table, so that each step needs little free
// space and leaves more for the next. It returns ErrNoRoom if a step did not fit, or if scans and streams
// stayed open on a low disk. The caller holds the gate. It drains no write buffers, and calls may overlap.
func (s *Store) compact(ctx context.Context, r pebble.KeyRange) error {
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(r.Start, r.End))
	if err != nil {
		return err
	}
	upper := slices.Concat(levels[:len(levels)-1]...)
	if err := s.compactSteps(ctx, r, false); err != nil || len(upper) == 0 || !s.compactions.lackRoom() {
		return err
	}
	// A table that was cut keeps its file until the parts outside the range are compacted, too.
	all := spanOf(upper)
	for _, rest := range []pebble.KeyRange{{Start: all.Start, End: r.Start}, {Start: r.End, End: all.End}} {
		if bytes.Compare(rest.Start, rest.End) < 0 {
			err = errors.Join(err, s.compactSteps(ctx, rest, true))
		}
	}
	return err
}

// compactSteps is compact. Unless alwaysCut is set, it cuts tables only while compactions lack room, because a cut
// cancels those that Pebble is running there.
func (s *Store) compactSteps(ctx context.Context, r pebble.KeyRange, alwaysCut bool) error {
	ends, err := s.stepEnds(r)
	if err != nil {
		return err
	}
	s.compactions.manual.Add(1)
	defer s.endManualCompaction()
	start, before, skipped := r.Start, gapBefore(r.Start), error(nil)
	for _, end := range ends {
		if bytes.Compare(start, end) >= 0 {
			continue
		}
		if s.regions.load().overlaps(pebble.KeyRange{Start: start, End: keyAfter(end)}) {
			start, before = keyAfter(end), gapAfter(end)
			continue
		}
		if err := s.awaitViews(ctx); err != nil {
			return err
		}
		after, cut := gapAfter(end), alwaysCut || s.compactions.lackRoom()
		if !cut {
			err = s.compactStep(ctx, start, end)
		}
		if cut || IsNoRoom(err) {
			err = s.cutAndCompact(ctx, pebble.KeyRange{Start: start, End: end}, before, after)
		}
		switch {
		case IsNoRoom(err): // a later step may need less
			skipped = err
		case err != nil:
			return err
		}
		start, before = keyAfter(end), after
	}
	return skipped
}

// stepEnds returns the last key of each step through a range.
func (s *Store) stepEnds(r pebble.KeyRange) (ends [][]byte, err error) {
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(r.Start, r.End))
	if err != nil {
		return nil, err
	}
	last := len(levels) - 1
	for _, t := range levels[last] {
		ends = append(ends, t.Largest.UserKey)
	}
	upper := slices.Concat(levels[:last]...)
	slices.SortFunc(upper, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Largest.UserKey, b.Largest.UserKey) })
	size, step := int64(0), 0
	for _, t := range upper {
		if i, _ := slices.BinarySearchFunc(ends[:len(levels[last])], t.Largest.UserKey, bytes.Compare); i != step {
			size, step = 0, i
		}
		size += int64(t.Size)
		if size >= stepTables*s.cfg.tableSize(compactedTableBytes) {
			ends, size = append(ends, t.Largest.UserKey), 0
		}
	}
	ends = slices.DeleteFunc(ends, func(end []byte) bool { return bytes.Compare(end, r.End) >= 0 })
	slices.SortFunc(ends, bytes.Compare)
	return append(ends, r.End), nil
}

// awaitViews waits while scans or streams are open on a low disk. They keep the old tables, so a step would only
// use space. For the same reason, it gives up the values that are pinned for a backup process.
func (s *Store) awaitViews(ctx context.Context) error {
	if s.cfg.DiskLow() {
		s.backlog.unpinAll()
	}
	for waited := time.Duration(0); s.cfg.DiskLow() && s.views.any(); waited += roomPoll {
		if waited >= viewWait {
			return fmt.Errorf("%w while a backup or a snapshot reads the store", ErrNoRoom)
		}
		if !wait.For(ctx, roomPoll) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// cutAndCompact cuts the tables at two gaps, and compacts the step between them. The step includes its end.
func (s *Store) cutAndCompact(ctx context.Context, step pebble.KeyRange, before, after []byte) error {
	if err := errors.Join(s.cutTables(ctx, before), s.cutTables(ctx, after)); err != nil {
		return err
	}
	if err := s.compactStep(ctx, step.Start, step.End); err != nil {
		return err
	}
	return s.rewriteParts(ctx, pebble.WithKeyRangeFilter(step.Start, keyAfter(step.End)))
}

// rewriteParts rewrites the parts of tables in the last level, each of which keeps a whole file.
func (s *Store) rewriteParts(ctx context.Context, filter ...pebble.SSTablesOption) error {
	levels, err := s.db.SSTables(filter...)
	if err != nil {
		return err
	}
	for _, t := range levels[len(levels)-1] {
		if !t.Virtual {
			continue
		}
		if err := s.awaitViews(ctx); err != nil {
			return err
		}
		err = errors.Join(err, s.rewriteBetween(ctx, gapBefore(t.Smallest.UserKey), gapAfter(t.Largest.UserKey)))
	}
	return err
}

// rewriteBetween rewrites the last level between two gaps. Pebble moves a part of a table there as it is if it overlaps
// nothing, and the part then keeps the whole file. A table with a tombstone in each gap forces a real compaction.
func (s *Store) rewriteBetween(ctx context.Context, before, after []byte) error {
	size, err := s.db.EstimateDiskUsage(before, after)
	if err != nil || bytes.Equal(before, after) || int64(size) > rewrittenTables*s.cfg.tableSize(compactedTableBytes)+maxRowBytes {
		return err // an index has no gaps
	}
	if err := s.fs.MkdirAll(s.stagePath(), 0o755); err != nil {
		return err
	}
	path := s.stagePath(fmt.Sprintf("gaps-%d.sst", s.compactions.gapTables.Add(1))) // after a crash, Open removes it
	f, err := pebblefs.Chunked(s.fs, s.room.admitStep).Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), s.tableOptions)
	if err := errors.Join(w.Delete(before), w.Delete(after), w.Close()); err != nil {
		return errors.Join(err, s.fs.Remove(path))
	}
	if err := errors.Join(s.db.Ingest(ctx, []string{path}), context.Cause(s.failed)); err != nil { // see pebbleLog
		return err
	}
	return s.compactStep(ctx, before, after)
}

// gapBefore returns the longest prefix of a key that is too short to be the key of any row.
func gapBefore(key []byte) []byte {
	shortest := rowBytes
	switch {
	case len(key) < rowBytes:
	case spaceBucketOf(key).space == sharding.Meta:
	case spaceBucketOf(key).space == indexSpace:
		shortest = indexBytes
	case spaceBucketOf(key).bucket != 0:
		shortest = pairBytes
	case key[bucketBytes] == tagExpiry:
		shortest = expiryKeyBytes
	}
	return key[:min(len(key), shortest-1)]
}

// gapAfter is gapBefore for the other side of a key.
func gapAfter(key []byte) []byte {
	gap := gapBefore(key)
	if len(gap) == len(key) {
		return gap
	}
	if at := spaceBucketOf(key); at.space != indexSpace && at.bucket == 0 && key[bucketBytes] < tagExpiry {
		return ownRows(at.space).End // before the expiries, which may be many
	}
	return gapBefore(pebblerow.Successor(gap))
}

// cutTables divides the tables of the upper levels that span a gap between rows.
func (s *Store) cutTables(ctx context.Context, gap []byte) error {
	span := pebble.KeyRange{Start: gap, End: keyAfter(gap)}
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(span.Start, span.End))
	if err != nil || len(gap) == 0 || len(slices.Concat(levels[:len(levels)-1]...)) == 0 {
		return err
	}
	s.room.admitManifest()
	return errors.Join(s.db.Excise(ctx, span), context.Cause(s.failed)) // see pebbleLog
}

// CompactUntilFree compacts the store until the disk has so many bytes free, nothing more can be
// freed, or ctx ends. It ends open scans and streams.
func (s *Store) CompactUntilFree(ctx context.Context, bytes int64) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	ctx, cancel := s.untilClosed(ctx)
	defer cancel()
	s.compactUntilFree(ctx, bytes)
	return nil
}

func (s *Store) compactUntilFree(ctx context.Context, bytes int64) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for s.room.free(assumePlenty) < bytes {
			_ = s.views.endAll() // they keep the old tables, and their readers can start again
			if !wait.For(ctx, roomPoll) {
				return
			}
		}
	})
	for {
		before := s.room.free(assumePlenty)
		err := s.compactUpperLevels(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if s.room.free(assumePlenty) <= before { // otherwise the steps that had no room may have it now
			s.cfg.Logger.Warn("a compaction could not free disk space", "error", err)
			return
		}
	}
}
