package fsm

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/internal/wait"
)

// mergeEvery is how often a quiet store looks for levels to merge, because slow writes add up too.
const mergeEvery = time.Minute

// FollowLoad measures the writes and the backlogs, until ctx ends. When writes end, the
// store merges its levels. Only one goroutine may call it.
func (ds *diskSpace) FollowLoad(ctx context.Context) {
	for ds.awaitMerging(ctx, true) {
		var merging sync.WaitGroup
		quiet, stop := context.WithCancel(ctx)
		merging.Go(func() { ds.keepMerged(quiet) })
		ds.awaitMerging(ctx, false)
		stop()
		merging.Wait()
	}
}

// awaitMerging measures the writes until merging is allowed, or until it is not. It returns false if ctx ends first.
func (ds *diskSpace) awaitMerging(ctx context.Context, allowed bool) bool {
	for wait.For(ctx, time.Second) {
		ds.compactions.EndSecond()
		ds.measureBacklogs()
		if ds.compactions.Allows(compaction.MergeLevels) == allowed {
			return true
		}
	}
	return false
}

func (ds *diskSpace) keepMerged(ctx context.Context) {
	for {
		if err := ds.mergeLevels(ctx); err != nil && ctx.Err() == nil {
			ds.cfg.Logger.Warn("the store could not merge its tables", "error", err)
		}
		if !wait.For(ctx, mergeEvery) {
			return
		}
	}
}

func (ds *diskSpace) mergeLevels(ctx context.Context) error {
	return ds.whileOpen(ctx, func(ctx context.Context) error {
		_, err := ds.compactions.Run(ctx, compaction.MergeLevels, ds.flushKeyspaceOf)
		return err
	})
}

// flushKeyspaceOf flushes the shards in a job's keyspace, which also frees their write buffers for the value cache.
func (ds *diskSpace) flushKeyspaceOf(job *compaction.Job) error {
	for _, d := range ds.registry.intactData() {
		if d.currentKeyspace() != job.Keyspace {
			continue
		}
		if err := ds.flusher.sharedFlush(d.shard); err != nil {
			return err
		}
	}
	return nil
}
