package fsm

import (
	"context"
	"time"

	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/internal/wait"
)

// The value cache holds what is being read (package demand). Nodes exchange their demand, so that a follower or a
// restarted node has the same pairs as the leader before it gets any reads.

// warmedPoll is how often WarmReplacement checks whether warming has finished.
const warmedPoll = 10 * time.Millisecond

func (c *cache) noteDemand(bucket uint64, keys int) {
	if c.demand.Note(bucket, keys) {
		c.warmingDue.Raise()
	}
}

func (c *cache) noteLookups(l *shardmem.Lookup) {
	if c.demand.NoteLookups(l.Bucket, len(l.Keys)-len(l.Unknown), len(l.Unknown)) {
		c.warmingDue.Raise()
	}
}

// TakeDemand returns how many keys of each bucket clients have read from this store since the last call.
func (c *cache) TakeDemand() map[uint64]int64 { return c.demand.Report() }

// AddDemand counts the result of another store's TakeDemand.
func (c *cache) AddDemand(keys map[uint64]int64) {
	if c.demand.Merge(keys) {
		c.warmingDue.Raise()
	}
}

// WarmReplacement caches a bucket that will replace another, if that is being read. The new pairs displace only
// those of unread buckets. It returns when no more of them fit, or when ctx ends; warming then continues.
func (c *cache) WarmReplacement(ctx context.Context, bucket, replaced uint64) {
	if !c.demand.Expect(bucket, replaced) {
		return
	}
	c.warmingDue.Raise()
	for c.done.Err() == nil {
		if r := c.warmed.Load(); r != nil && r.Expected[bucket] || !wait.For(ctx, warmedPoll) {
			return
		}
	}
}

// Warming reports whether the store is reading pairs into its cache that clients need, as far as it knows.
func (c *cache) Warming() bool { return c.warming.Load() }
