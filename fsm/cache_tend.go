package fsm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/demand"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/internal/wait"
)

// Three tasks tend what a store has in memory: warming, pruning and reviewing key filters. Each has its own goroutine
// and its own share of the background budget, so urgent warming never waits for the pauses of the others.

const (
	// cacheReviewEvery is how often a task looks for work, at most. Thousands of buckets can ask for that in a second.
	cacheReviewEvery = 100 * time.Millisecond
	// maxScanStep is how long a scan keeps an iterator, and follows a plan that may be outdated.
	maxScanStep = 500 * time.Millisecond
	// During a scan, the block cache has room for the filters of all tables, for their indexes, which are
	// about 1/indexShare of their size, and for at least minPinnedBytes.
	indexShare, minPinnedBytes = 200, 16 << 20
	// dataBlockShare is the fraction of the block cache that stays for reading ahead and for large values.
	dataBlockShare = 4
)

// tending is the state that the tasks share.
type tending struct {
	warmed  atomic.Pointer[demand.Ranking] // the newest ranking whose buckets are cached as far as they fit
	warming atomic.Bool                    // see Warming
	needed  atomic.Bool                    // a bucket that is being read has pairs left to warm, whether or not they fit

	filterReviews *filterReviews

	scans  atomic.Int32 // the number of tasks that are reading tables
	sizing sync.Mutex   // held while the block cache is resized
}

// RunCache warms the value cache, removes the pairs that no shard can read any more, and reviews key filters. It returns
// when ctx ends, or when the store has failed or was closed. Only one goroutine may call it.
func (s *Store) RunCache(ctx context.Context) {
	ctx, cancel := s.untilClosed(ctx)
	defer cancel()
	var tasks sync.WaitGroup
	tasks.Go(func() { whenDue(ctx, s.due.cache, s.warmCache) })
	tasks.Go(func() { whenDue(ctx, s.due.pruning, s.pruneCache) })
	tasks.Go(func() { whenDue(ctx, s.due.keyFilters, s.reviewKeyFilters) })
	tasks.Wait()
}

func whenDue(ctx context.Context, due signal.Flag, task func(context.Context) error) {
	for {
		select {
		case <-due:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		if task(ctx) != nil { // the node is stopping, or the store has reported its failure
			return
		}
		wait.For(ctx, cacheReviewEvery-time.Since(began))
	}
}

// pacer charges one goroutine's work to the budget.
type pacer struct {
	budget         *background.Budget
	task           background.Task
	began, resumed time.Time
}

func (s *Store) newPacer(task background.Task) *pacer {
	now := time.Now()
	return &pacer{budget: s.cfg.Budget, task: task, began: now, resumed: now}
}

// spend accounts for the time since the last call, and may pause.
func (p *pacer) spend(ctx context.Context) {
	p.budget.Spend(ctx, p.task, p.resumed)
	p.resumed = time.Now()
}

// overdue reports whether a scan should end its step.
func (p *pacer) overdue() bool { return p.resumed.Sub(p.began) >= maxScanStep }

// setUrgent says whether a task must work without pauses.
func (s *Store) setUrgent(task background.Task, urgent bool) {
	urgency := 0.0
	if urgent {
		urgency = 1
	}
	s.cfg.Budget.SetUrgency(task, urgency)
}

// beginCacheScan keeps the block cache from growing until end is called.
func (s *Store) beginCacheScan() (end func()) {
	s.tending.scans.Add(1)
	s.sizeBlockCache()
	return func() {
		s.tending.scans.Add(-1)
		s.sizeBlockCache()
	}
}

// sizeBlockCache limits the block cache to what is useful beside the value cache. Warming would fill it
// with blocks whose pairs are cached, so it does not grow then. And memory that holds one block for a hot
// pair could hold a dozen such pairs, so it yields to a value cache that needs more.
func (s *Store) sizeBlockCache() {
	if s.acquire() != nil {
		return
	}
	defer s.release()
	s.tending.sizing.Lock()
	defer s.tending.sizing.Unlock()
	size := s.cfg.CacheBytes
	indexes := int64(s.db.Metrics().DiskSpaceUsage()/indexShare) + s.filters.bytes.Load()
	if s.tending.scans.Load() > 0 {
		size = min(size, max(s.blocks.Size(), indexes, minPinnedBytes))
	}
	if s.cfg.BlocksYield && (s.Borrowed() > 0 || !s.values.HasRoom()) {
		size = min(size, indexes+s.cfg.CacheBytes/dataBlockShare)
	}
	s.blocks.Withhold(s.cfg.CacheBytes - size)
}
