package fsm

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
)

const (
	// filterShare is the fraction of the block cache that filters may use.
	filterShare = 3
	// creditBuckets is the number of a store's credits. A bucket uses the one at its id modulo this number.
	creditBuckets = 256
)

// lookupPair is pebblerow.Lookup for a pair.
func (f *filterUse) lookupPair(from pebble.Reader, at []byte, visit func(row []byte) error) error {
	return pebblerow.Lookup(from, at, f.credit(layout.BucketOf(at)), visit)
}

// filterUse decides which lookups read Bloom filters.
type filterUse struct {
	bytes   atomic.Int64 // the size of all filters
	fit     atomic.Bool  // the filters of all tables fit into the block cache
	credits [creditBuckets]pebblerow.FilterCredit
}

// credit returns the credit for lookups in a bucket, or nil if all lookups use the filters.
func (f *filterUse) credit(bucket uint64) *pebblerow.FilterCredit {
	if f.fit.Load() {
		return nil
	}
	return &f.credits[bucket%creditBuckets]
}

// reviewFilters finds out whether the filters of all tables fit into the block cache.
func (c *cache) reviewFilters() error {
	if err := c.acquire(); err != nil {
		return err
	}
	defer c.release()
	levels, err := c.db.SSTables()
	var rows uint64
	for _, level := range levels {
		for i := range level {
			rows += level[i].TableStats.NumEntries
		}
	}
	bytes := int64(rows * filterBits / 8)
	c.filters.bytes.Store(bytes)
	c.filters.fit.Store(bytes <= c.cfg.CacheBytes/filterShare)
	return err
}
