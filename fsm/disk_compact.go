package fsm

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/internal/wait"
)

// Package compaction chooses and runs compactions. The store describes itself to it, and flushes for it.

// viewWait is how long a step waits for scans and streams. Those that take longer usually take much longer.
const viewWait = 10 * time.Second

func (s *Store) newCompactor() *compaction.Compactor {
	return compaction.New(compaction.Config{
		TableBytes:   s.cfg.tableSize(compactedTableBytes),
		MaxRowBytes:  maxRowBytes,
		Shape:        s.cfg.shape,
		StopLayers:   stopL0,
		AtOnce:       s.cfg.maxCompactions(runtime.GOMAXPROCS(0)),
		TablePrefix:  tablePrefix,
		Gaps:         compaction.Gaps{Before: gapBefore, After: gapAfter, Cut: s.cutTables, Delete: s.deleteGaps},
		DiskLow:      s.cfg.DiskLow,
		HasDamage:    s.HasDamage,
		Damaged:      func(keys pebble.KeyRange) bool { return s.regions.load().overlaps(keys) },
		Activity:     s.describeActivity,
		AwaitReaders: s.awaitViews,
		Done:         s.done,
		Logger:       s.cfg.Logger,
	})
}

// maxCompactions returns how many compactions may run at once. They leave half of the cores to applying
// and serving. Each needs disk space and memory, so a node with little of either runs only two.
func (c Config) maxCompactions(cores int) int {
	const few = 2
	if c.layersWithin(c.WorkBytes) < layersL0 {
		return few
	}
	return max(min(cores/2, 2*layersL0, int(c.WriteBufferBytes/memTableBytes)), few)
}

func (s *Store) describeActivity() compaction.Activity {
	a := compaction.Activity{LongReaders: s.hasLongReaders(), Pins: s.backlog.hasPins(), Stalled: s.stalled.IsSet()}
	if s.values.HasRoom() {
		a.CachedBytes = s.values.Bytes()
	}
	for _, d := range s.intactData() {
		a.DataKeyspaces = append(a.DataKeyspaces, d.currentKeyspace())
	}
	return a
}

// awaitViews waits while scans or streams are open on a low disk. They keep the old tables, so a step would only
// use space. For the same reason, it gives up the values that are pinned for a backup process.
func (s *Store) awaitViews(ctx context.Context) error {
	if s.cfg.DiskLow() {
		s.backlog.unpinAll()
	}
	for waited := time.Duration(0); s.cfg.DiskLow() && s.views.any(); waited += diskroom.Poll {
		if waited >= viewWait {
			return compaction.ErrReaders
		}
		if !wait.For(ctx, diskroom.Poll) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// CompactionsLackRoom reports whether a compaction has recently failed for lack of space.
func (s *Store) CompactionsLackRoom() bool { return s.compactions.LackRoom() }

// Reclaim frees the disk space of deleted pairs; see compaction.FreeGarbage. On a low disk it returns ErrNoRoom if scans
// or streams stay open. It returns how much it expects to have freed. Only one goroutine may call it.
func (s *Store) Reclaim(ctx context.Context) (freed int64, err error) {
	err = s.whileOpen(ctx, func(ctx context.Context) error {
		freed, err = s.reclaim(ctx)
		return err
	})
	return freed, err
}

func (s *Store) reclaim(ctx context.Context) (freed int64, err error) {
	if !s.compactions.Allows(compaction.FreeGarbage) {
		return 0, nil
	}
	for _, d := range s.machinesOfData() {
		if d.buffer.hasDeletions.Swap(false) { // they are noted when they move
			if err := d.drain(); err != nil {
				return 0, err
			}
		}
	}
	flush := sync.OnceValue(func() error { return s.sharedFlush(allShards) })
	freed, err = s.compactions.Run(ctx, compaction.FreeGarbage, func(*compaction.Job) error { return flush() })
	if err != nil {
		return freed, fmt.Errorf("fsm: freeing the space of deleted pairs: %w", err)
	}
	return freed, nil
}

// CompactAll frees the space of every deleted or overwritten row; see compaction.FreeAll.
func (s *Store) CompactAll(ctx context.Context) error { return s.whileOpen(ctx, s.compactAll) }

func (s *Store) compactAll(ctx context.Context) error {
	if err := s.compactUpperLevels(ctx); err != nil { // first, because it makes room for the flush
		return err
	}
	if err := s.sharedFlush(allShards); err != nil {
		return err
	}
	if err := s.compactUpperLevels(ctx); err != nil {
		return err
	}
	return s.compactions.RewriteParts(ctx)
}

func (s *Store) compactUpperLevels(ctx context.Context) error {
	if _, err := s.compactions.Run(ctx, compaction.FreeAll, nil); err != nil {
		return fmt.Errorf("fsm: compacting the store: %w", err)
	}
	return nil
}

func (s *Store) compactAroundDamage() {
	_, _ = s.compactions.Run(s.done, compaction.AvoidDamage, nil) // a failure reaches backgroundError
}

// CompactUntilFree compacts the store until the disk has so many bytes free, nothing more can be
// freed, or ctx ends. It ends open scans and streams.
func (s *Store) CompactUntilFree(ctx context.Context, bytes int64) error {
	return s.whileOpen(ctx, func(ctx context.Context) error {
		s.compactUntilFree(ctx, bytes)
		return nil
	})
}

func (s *Store) compactUntilFree(ctx context.Context, bytes int64) {
	s.compactUntil(ctx, func() bool { return s.room.Free(diskroom.AssumePlenty) >= bytes })
}

// compactUntil compacts the upper levels until enough is true or ctx ends, and ends scans and streams meanwhile. It
// reports whether it has given up, because some steps still don't fit.
func (s *Store) compactUntil(ctx context.Context, enough func() bool) (gaveUp bool) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for !enough() {
			_ = s.views.endAll() // they keep the old tables, and their readers can start again
			if !wait.For(ctx, diskroom.Poll) {
				return
			}
		}
	})
	for {
		before := s.room.Free(diskroom.AssumePlenty)
		err := s.compactUpperLevels(ctx)
		if err == nil || ctx.Err() != nil {
			return false
		}
		if s.room.Free(diskroom.AssumePlenty) <= before { // otherwise the steps that had no room may have it now
			s.cfg.Logger.Warn("a compaction could not free disk space", "error", err)
			return true
		}
	}
}
