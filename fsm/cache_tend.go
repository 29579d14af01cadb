package fsm

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/background"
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

// RunCache warms the value cache, removes the pairs that no shard can read any more, and reviews key filters. It returns
// when ctx ends, or when the store has failed or was closed. Only one goroutine may call it.
func (c *cache) RunCache(ctx context.Context) {
	ctx, cancel := c.untilClosed(ctx)
	defer cancel()
	var tasks sync.WaitGroup
	tasks.Go(func() { whenDue(ctx, c.warmingDue, c.warmCache) })
	tasks.Go(func() { whenDue(ctx, c.pruningDue, c.pruneCache) })
	tasks.Go(func() { whenDue(ctx, c.keyFiltersDue, c.reviewKeyFilters) })
	tasks.Wait()
}

func whenDue(ctx context.Context, due wait.Flag, task func(context.Context) error) {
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

func (c *cache) newPacer(task background.Task) *pacer {
	now := time.Now()
	return &pacer{budget: c.cfg.Budget, task: task, began: now, resumed: now}
}

// spend accounts for the time since the last call, and may pause.
func (p *pacer) spend(ctx context.Context) {
	p.budget.Spend(ctx, p.task, p.resumed)
	p.resumed = time.Now()
}

// overdue reports whether a scan should end its step.
func (p *pacer) overdue() bool { return p.resumed.Sub(p.began) >= maxScanStep }

// setUrgent says whether a task must work without pauses.
func (c *cache) setUrgent(task background.Task, urgent bool) {
	urgency := 0.0
	if urgent {
		urgency = 1
	}
	c.cfg.Budget.SetUrgency(task, urgency)
}

// beginCacheScan keeps the block cache from growing until end is called.
func (c *cache) beginCacheScan() (end func()) {
	c.scans.Add(1)
	c.sizeBlockCache()
	return func() {
		c.scans.Add(-1)
		c.sizeBlockCache()
	}
}

// sizeBlockCache limits the block cache to what is useful beside the value cache. Warming would fill it
// with blocks whose pairs are cached, so it does not grow then. And memory that holds one block for a hot
// pair could hold a dozen such pairs, so it yields to a value cache that needs more.
func (c *cache) sizeBlockCache() {
	if c.acquire() != nil {
		return
	}
	defer c.release()
	c.sizing.Lock()
	defer c.sizing.Unlock()
	size := c.cfg.CacheBytes
	indexes := int64(c.db.Metrics().DiskSpaceUsage()/indexShare) + c.filters.bytes.Load()
	if c.scans.Load() > 0 {
		size = min(size, max(c.blocks.Size(), indexes, minPinnedBytes))
	}
	if c.cfg.BlocksYield && (c.Borrowed() > 0 || !c.values.HasRoom()) {
		size = min(size, indexes+c.cfg.CacheBytes/dataBlockShare)
	}
	c.blocks.Withhold(c.cfg.CacheBytes - size)
}
