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

func (ds *diskSpace) newCompactor() *compaction.Compactor {
	return compaction.New(compaction.Config{
		TableBytes:   ds.cfg.tableSize(compactedTableBytes),
		MaxRowBytes:  maxRowBytes,
		Shape:        ds.cfg.shape,
		StopLayers:   stopL0,
		AtOnce:       ds.cfg.maxCompactions(runtime.GOMAXPROCS(0)),
		TablePrefix:  tablePrefix,
		Gaps:         compaction.Gaps{Before: gapBefore, After: gapAfter, Cut: ds.cutTables, Delete: ds.deleteGaps},
		DiskLow:      ds.cfg.DiskLow,
		HasDamage:    ds.regions.any,
		Damaged:      func(keys pebble.KeyRange) bool { return ds.regions.load().overlaps(keys) },
		Activity:     ds.describeActivity,
		AwaitReaders: ds.awaitViews,
		Done:         ds.done,
		Logger:       ds.cfg.Logger,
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

func (ds *diskSpace) describeActivity() compaction.Activity {
	a := compaction.Activity{LongReaders: ds.hasLongReaders(), Pins: ds.backlog.hasPins(), Stalled: ds.stalled.IsSet()}
	if ds.cached.HasRoom() {
		a.CachedBytes = ds.cached.Bytes()
	}
	for _, d := range ds.registry.intactData() {
		a.DataKeyspaces = append(a.DataKeyspaces, d.currentKeyspace())
	}
	return a
}

// awaitViews waits while scans or streams are open on a low disk. They keep the old tables, so a step would only
// use space. For the same reason, it gives up the values that are pinned for a backup process.
func (ds *diskSpace) awaitViews(ctx context.Context) error {
	if ds.cfg.DiskLow() {
		ds.backlog.unpinAll()
	}
	for waited := time.Duration(0); ds.cfg.DiskLow() && ds.views.any(); waited += diskroom.Poll {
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
func (ds *diskSpace) CompactionsLackRoom() bool { return ds.compactions.LackRoom() }

// Reclaim frees the disk space of deleted pairs; see compaction.FreeGarbage. On a low disk it returns ErrNoRoom if scans
// or streams stay open. It returns how much it expects to have freed. Only one goroutine may call it.
func (ds *diskSpace) Reclaim(ctx context.Context) (freed int64, err error) {
	err = ds.whileOpen(ctx, func(ctx context.Context) error {
		freed, err = ds.reclaim(ctx)
		return err
	})
	return freed, err
}

func (ds *diskSpace) reclaim(ctx context.Context) (freed int64, err error) {
	if !ds.compactions.Allows(compaction.FreeGarbage) {
		return 0, nil
	}
	for _, d := range ds.registry.machinesOfData() {
		if d.buffer.hasDeletions.Swap(false) { // they are noted when they move
			if err := d.drain(); err != nil {
				return 0, err
			}
		}
	}
	flush := sync.OnceValue(func() error { return ds.flusher.sharedFlush(allShards) })
	freed, err = ds.compactions.Run(ctx, compaction.FreeGarbage, func(*compaction.Job) error { return flush() })
	if err != nil {
		return freed, fmt.Errorf("fsm: freeing the space of deleted pairs: %w", err)
	}
	return freed, nil
}

// CompactAll frees the space of every deleted or overwritten row; see compaction.FreeAll.
func (ds *diskSpace) CompactAll(ctx context.Context) error { return ds.whileOpen(ctx, ds.compactAll) }

func (ds *diskSpace) compactAll(ctx context.Context) error {
	if err := ds.compactUpperLevels(ctx); err != nil { // first, because it makes room for the flush
		return err
	}
	if err := ds.flusher.sharedFlush(allShards); err != nil {
		return err
	}
	if err := ds.compactUpperLevels(ctx); err != nil {
		return err
	}
	return ds.compactions.RewriteParts(ctx)
}

func (ds *diskSpace) compactUpperLevels(ctx context.Context) error {
	if _, err := ds.compactions.Run(ctx, compaction.FreeAll, nil); err != nil {
		return fmt.Errorf("fsm: compacting the store: %w", err)
	}
	return nil
}

func (ds *diskSpace) compactAroundDamage() {
	_, _ = ds.compactions.Run(ds.done, compaction.AvoidDamage, nil) // a failure reaches backgroundError
}

// CompactUntilFree compacts the store until the disk has so many bytes free, nothing more can be
// freed, or ctx ends. It ends open scans and streams.
func (ds *diskSpace) CompactUntilFree(ctx context.Context, bytes int64) error {
	return ds.whileOpen(ctx, func(ctx context.Context) error {
		ds.compactUntilFree(ctx, bytes)
		return nil
	})
}

func (ds *diskSpace) compactUntilFree(ctx context.Context, bytes int64) {
	ds.compactUntil(ctx, func() bool { return ds.room.Free(diskroom.AssumePlenty) >= bytes })
}

// compactUntil compacts the upper levels until enough is true or ctx ends, and ends scans and streams meanwhile. It
// reports whether it has given up, because some steps still don't fit.
func (ds *diskSpace) compactUntil(ctx context.Context, enough func() bool) (gaveUp bool) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for !enough() {
			_ = ds.views.endAll() // they keep the old tables, and their readers can start again
			if !wait.For(ctx, diskroom.Poll) {
				return
			}
		}
	})
	for {
		before := ds.room.Free(diskroom.AssumePlenty)
		err := ds.compactUpperLevels(ctx)
		if err == nil || ctx.Err() != nil {
			return false
		}
		if ds.room.Free(diskroom.AssumePlenty) <= before { // otherwise the steps that had no room may have it now
			ds.cfg.Logger.Warn("a compaction could not free disk space", "error", err)
			return true
		}
	}
}
