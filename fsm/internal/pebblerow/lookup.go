package pebblerow

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// All lookups of single rows go through this file. Pebble's own Get never consults the Bloom filters
// of the last level, so for a missing key it loads a neighbour's block, which can have megabytes.

// ordinaryBytes is the most that a lookup among small rows loads: a few index and data blocks.
const ordinaryBytes = 64 << 10

// FilterCredit decides whether lookups use the last level's filters when these don't fit into the
// block cache. Among small rows, loading a filter then costs far more than the block that it saves.
// Among large rows, it costs far less. So lookups skip the filters until one loads a large block in
// vain, and then use them until they have cost as much as that block. This takes at most about
// twice the bytes of the better choice.
//
// A nil *FilterCredit always uses the filters. It is safe for concurrent use.
type FilterCredit struct{ bytes atomic.Int64 }

func (c *FilterCredit) useFilters() bool { return c == nil || c.bytes.Load() > 0 }

// record accounts for the bytes that a lookup has loaded in addition to its row.
func (c *FilterCredit) record(usedFilters bool, overhead int64) {
	switch {
	case usedFilters && overhead > 0:
		c.bytes.Add(-overhead)
	case !usedFilters && overhead > ordinaryBytes:
		c.bytes.Add(overhead)
	}
}

// Cursor looks up several rows in one state of the store.
type Cursor struct {
	it      *pebble.Iterator
	credit  *FilterCredit
	options pebble.IterOptions
}

// NewCursor returns a cursor for the iterator that open returns.
func NewCursor(credit *FilterCredit, open func(*pebble.IterOptions) (*pebble.Iterator, error)) (*Cursor, error) {
	c := &Cursor{credit: credit, options: pebble.IterOptions{UseL6Filters: credit.useFilters()}}
	it, err := open(&c.options)
	if err != nil {
		return nil, err
	}
	c.it = it
	return c, nil
}

// Seek returns a row, or nil if it does not exist. The row is valid until the next call.
func (c *Cursor) Seek(key []byte) ([]byte, error) {
	if use := c.credit.useFilters(); use != c.options.UseL6Filters {
		// SetOptions ignores this option on an open iterator. A clone reads the same state.
		c.options.UseL6Filters = use
		clone, err := c.it.Clone(pebble.CloneOptions{IterOptions: &c.options})
		if err != nil {
			return nil, err
		}
		c.Close()
		c.it = clone
	}
	c.it.ResetStats()
	return seek(c.it, key, c.credit, c.options.UseL6Filters)
}

// ReadTime returns how long the last Seek took to read blocks that were not in the block cache.
func (c *Cursor) ReadTime() time.Duration { return c.it.Stats().InternalStats.BlockReadDuration }

// Key returns the key of the row that Seek has found.
func (c *Cursor) Key() []byte { return c.it.Key() }

// Close releases the cursor. Seek has already returned its errors.
func (c *Cursor) Close() { _ = c.it.Close() }

func seek(it *pebble.Iterator, key []byte, credit *FilterCredit, usesFilters bool) (row []byte, err error) {
	if it.SeekPrefixGE(key) { // the default comparer's prefix is the whole key
		row, err = it.ValueAndErr()
		if row == nil {
			row = []byte{}
		}
	}
	if credit != nil {
		loaded := it.Stats().InternalStats
		credit.record(usesFilters, int64(loaded.BlockBytes-loaded.BlockBytesInCache)-int64(len(row)))
	}
	return row, cmp.Or(err, it.Error())
}

// Lookup calls visit with a row, or with nil if it does not exist. The row is valid until visit returns.
func Lookup(r pebble.Reader, key []byte, credit *FilterCredit, visit func(row []byte) error) (err error) {
	options := pebble.IterOptions{UseL6Filters: credit.useFilters()}
	options.LowerBound, options.UpperBound = key, append(slices.Clip(key), 0) // spares the next block and table
	it, err := r.NewIter(&options)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, it.Close()) }()
	row, err := seek(it, key, credit, options.UseL6Filters)
	if err != nil {
		return fmt.Errorf("fsm: reading row %.64x: %w", key, err)
	}
	return visit(row)
}

// Get returns a copy of one of a machine's own rows, or nil if it does not exist.
func Get(r pebble.Reader, key []byte) (value []byte, err error) {
	err = Lookup(r, key, nil, func(row []byte) error {
		value = slices.Clone(row)
		return nil
	})
	return value, err
}
