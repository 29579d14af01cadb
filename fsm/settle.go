package fsm

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/wait"
)

// Pebble compacts only as much as further writes require. After an import, it leaves about five levels
// and layers, and a read that misses the value cache searches them all. So when writes end, compactions
// stop pausing, and the store settles: it merges each shard's tables into the last level.

const (
	// Writes have ended when less than quietBytes were applied in each of the last quietSeconds.
	quietBytes, quietSeconds = 256 << 10, 3
	// settleShare: settling rewrites at most this many bytes of the last level for each that it moves there.
	settleShare = 10
	// minSettleBytes is too little in the upper levels to slow reads down.
	minSettleBytes = memTableBytes
	// settleEvery is how often a quiet store looks again, because slow writes add up too.
	settleEvery = time.Minute
)

// FollowLoad adapts compactions to the rate of writes, until ctx ends. Only one goroutine may call it.
func (s *Store) FollowLoad(ctx context.Context) {
	for s.awaitSettling(ctx, true) {
		var settling sync.WaitGroup
		quiet, stop := context.WithCancel(ctx)
		settling.Go(func() { s.keepSettled(quiet) })
		s.awaitSettling(ctx, false)
		stop()
		settling.Wait()
	}
}

func (s *Store) keepSettled(ctx context.Context) {
	for {
		if err := s.settle(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("the store could not merge its tables", "error", err)
		}
		if !wait.For(ctx, settleEvery) {
			return
		}
	}
}

// awaitSettling measures the writes until maySettle has the wanted result. It returns false if ctx ends first.
func (s *Store) awaitSettling(ctx context.Context, want bool) bool {
	for wait.For(ctx, time.Second) {
		s.compactions.pace.endSecond()
		if s.maySettle() == want {
			return true
		}
	}
	return false
}

// maySettle reports whether optional compactions do no harm. Scans, streams, hashes and pinned values keep the
// old tables, so the store could double in size.
func (s *Store) maySettle() bool {
	c := &s.compactions
	return c.pace.quiet() && !c.stalled.isSet() && !c.lackRoom() && !s.cfg.DiskLow() &&
		!s.HasDamage() && !s.hasLongReaders() && !s.backlog.hasPins()
}

// settle merges the tables of the shards for which that is worth the work.
func (s *Store) settle(ctx context.Context) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	ctx, cancel := s.untilClosed(ctx)
	defer cancel()
	upper, last, err := s.levelBytes()
	allCached := s.values.HasRoom() && s.values.Bytes() >= upper+last
	if err != nil || upper < minSettleBytes || allCached {
		return err
	}
	for _, d := range s.intactData() {
		rows := spaceRows(d.currentSpace())
		upper, last, err := s.levelBytes(pebble.WithKeyRangeFilter(rows.Start, rows.End))
		if err != nil {
			return err
		}
		if upper*settleShare <= last {
			continue
		}
		if err := s.sharedFlush(d.shard); err != nil { // also frees the write buffer for the value cache
			return err
		}
		if err := s.compact(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// levelBytes returns the size of the tables above the last level, and of those in it.
func (s *Store) levelBytes(filter ...pebble.SSTablesOption) (upper, last int64, err error) {
	levels, err := s.db.SSTables(filter...)
	for _, level := range levels {
		upper += last
		last = 0
		for i := range level {
			last += int64(level[i].Size)
		}
	}
	return upper, last, err
}
