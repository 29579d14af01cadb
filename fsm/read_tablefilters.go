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
func (s *Store) lookupPair(from pebble.Reader, at []byte, visit func(row []byte) error) error {
	return pebblerow.Lookup(from, at, s.filters.credit(layout.BucketOf(at)), visit)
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
func (s *Store) reviewFilters() error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	levels, err := s.db.SSTables()
	var rows uint64
	for _, level := range levels {
		for i := range level {
			rows += level[i].TableStats.NumEntries
		}
	}
	bytes := int64(rows * filterBits / 8)
	s.filters.bytes.Store(bytes)
	s.filters.fit.Store(bytes <= s.cfg.CacheBytes/filterShare)
	return err
}
