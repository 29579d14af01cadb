package fsm

import (
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

const (
	// filterShare is the fraction of the block cache that filters may use.
	filterShare = 3
	// creditBuckets is the number of a store's credits. A bucket uses the one at its id modulo this number.
	creditBuckets = 256
	// maxRememberedBytes limits the values that a batch remembers. It cannot copy more anyway.
	maxRememberedBytes = maxCopiedBytes
)

// storedRows remembers the rows that a batch has looked up, as they were before the batch. A command may
// check a key and then change it, or name it thousands of times.
type storedRows struct {
	byKey map[string]storedRow
	bytes int // total size of the rows that have their values
}

type storedRow struct {
	row      []byte // nil if the pair is missing
	headOnly bool
}

func (s *storedRows) remember(at, row []byte) {
	if s.byKey == nil {
		s.byKey = make(map[string]storedRow)
	}
	const headBytes = layout.VersionBytes + layout.ExpiryBytes
	if len(row) > headBytes && s.bytes+len(row) > maxRememberedBytes {
		s.byKey[string(at)] = storedRow{row: slices.Clone(row[:headBytes]), headOnly: true}
		return
	}
	s.byKey[string(at)] = storedRow{row: row}
	s.bytes += len(row)
}

// readPair reads a pair, including the changes of the batch. Unless needsValue is set, the value
// may be cut short.
func (d *Data) readPair(b *rowBatch, at []byte, needsValue bool) (Pair, error) {
	row, err := d.currentRow(b, at, needsValue)
	if err != nil || row == nil {
		return Pair{}, err
	}
	p, err := layout.SplitPair(row)
	return layout.SeenAt(p, d.rec.Time), err
}

// rowStartBytes is enough of a pair's row to tell its version, its expiry, and which number it holds, if any.
const rowStartBytes = layout.VersionBytes + layout.ExpiryBytes + maxNumber + 1

// rowStarts returns the beginnings of the rows that some keys had before the current batch. An element is empty if the
// pair is missing, and nil if only Pebble can tell. Looking the keys up together overlaps their misses in the processor's caches.
func (d *Data) rowStarts(bucket uint64, keys []string) [][]byte {
	starts, memory := make([][]byte, len(keys)), make([]byte, 0, len(keys)*rowStartBytes)
	r := newPartRead(Part{d, keys}, bucket)
	defer r.end()
	_ = r.inMemory(func() error { // it only returns this function's error
		for i, row := range r.Rows {
			if row != nil {
				memory = append(memory[len(memory):], row[:min(len(row), rowStartBytes)]...)
				starts[i] = memory
			}
		}
		return nil
	})
	return starts
}

// pairAfter returns a pair, including the changes of the batch, even if it has expired. start is from rowStarts.
// The value may be cut short, but with needsNumber only if it is too long for a number.
func (d *Data) pairAfter(b *rowBatch, at, start []byte, needsNumber bool) (_ Pair, err error) {
	row := start
	if start == nil {
		row, err = d.currentRow(b, at, needsNumber)
	} else if written, found := b.find(rowtable.Hash(at), at); found {
		row = written
	}
	if err != nil || len(row) == 0 {
		return Pair{}, err
	}
	return layout.SplitPair(row)
}

// currentRow returns the row of a pair from the batch, memory or Pebble; nil if there is none. It
// ignores ranges that the batch deletes, because no command reads a bucket that has been dropped.
func (d *Data) currentRow(b *rowBatch, at []byte, needsValue bool) (row []byte, err error) {
	if value, found := b.find(rowtable.Hash(at), at); found {
		return value, nil
	}
	if known, found := b.stored.byKey[string(at)]; found && (!known.headOnly || !needsValue) {
		return known.row, nil
	}
	keys := [...]string{string(at[layout.PairBytes:])}
	r := newPartRead(Part{d, keys[:]}, layout.BucketOf(at))
	defer r.end()
	r.noValues = !needsValue
	err = r.inMemory(func() error {
		row = append(row, r.needed(r.Rows[0])...)
		if len(r.Unknown) > 0 && !needsValue {
			row = r.Head(at)
		}
		return nil
	})
	onDisk := len(r.Unknown) > 0 && row == nil
	if onDisk {
		err = d.store.lookupPair(d.store.db, at, func(stored []byte) error {
			if stored == nil {
				d.noteFutileLookup()
			}
			row = slices.Clone(stored)
			return nil
		})
	}
	if err == nil && (onDisk || len(row) > tableBlock) { // small rows in memory are as quick to find again, and may be only heads
		b.stored.remember(at, row)
	}
	return row, err
}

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
