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
func (s *Store) FollowLoad(ctx context.Context) {
	for s.awaitMerging(ctx, true) {
		var merging sync.WaitGroup
		quiet, stop := context.WithCancel(ctx)
		merging.Go(func() { s.keepMerged(quiet) })
		s.awaitMerging(ctx, false)
		stop()
		merging.Wait()
	}
}

// awaitMerging measures the writes until merging is allowed, or until it is not. It returns false if ctx ends first.
func (s *Store) awaitMerging(ctx context.Context, allowed bool) bool {
	for wait.For(ctx, time.Second) {
		s.compactions.EndSecond()
		s.measureBacklogs()
		if s.compactions.Allows(compaction.MergeLevels) == allowed {
			return true
		}
	}
	return false
}

func (s *Store) keepMerged(ctx context.Context) {
	for {
		if err := s.mergeLevels(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("the store could not merge its tables", "error", err)
		}
		if !wait.For(ctx, mergeEvery) {
			return
		}
	}
}

func (s *Store) mergeLevels(ctx context.Context) error {
	return s.whileOpen(ctx, func(ctx context.Context) error {
		_, err := s.compactions.Run(ctx, compaction.MergeLevels, s.flushKeyspaceOf)
		return err
	})
}

// flushKeyspaceOf flushes the shards in a job's keyspace, which also frees their write buffers for the value cache.
func (s *Store) flushKeyspaceOf(job *compaction.Job) error {
	for _, d := range s.intactData() {
		if d.currentKeyspace() != job.Keyspace {
			continue
		}
		if err := s.sharedFlush(d.shard); err != nil {
			return err
		}
	}
	return nil
}
