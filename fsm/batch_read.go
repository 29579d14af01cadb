package fsm

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// maxRememberedBytes limits the values that a batch remembers. It cannot copy more anyway.
const maxRememberedBytes = maxCopiedBytes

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

// startsLookup is the memory that calls of PairStarts reuse.
type startsLookup struct {
	keys   []string
	starts [][]byte
	bytes  []byte

	// These describe the last call, for readAhead, until its command ends.
	bucket uint64
	named  [][]byte
	pace   pace
}

// PairStarts looks the keys up together, which overlaps their misses in the processor's caches.
func (b *rowBatch) PairStarts(bucket uint64, keys [][]byte, bytes int) [][]byte {
	l := &b.lookup
	l.bucket, l.named, l.pace = bucket, keys, pace{}
	if len(keys) > maxBatchRows {
		l = new(startsLookup)
	}
	l.keys = appendStrings(l.keys[:0], keys)
	defer clear(l.keys)
	l.starts, l.bytes = l.starts[:0], slices.Grow(l.bytes[:0], len(keys)*bytes)
	r := newPartRead(Part{b.data, l.keys}, bucket)
	defer r.end()
	_ = r.inMemory(func() error { // it only returns this function's error
		free := l.bytes
		for _, row := range r.Rows {
			if row != nil {
				row = append(free, row[:min(len(row), bytes)]...)
				free = row[len(row):]
			}
			l.starts = append(l.starts, row)
		}
		return nil
	})
	return l.starts
}

// appendStrings appends keys as the strings that reads take. They share one allocation.
func appendStrings(dst []string, keys [][]byte) []string {
	size := 0
	for _, key := range keys {
		size += len(key)
	}
	var text strings.Builder
	text.Grow(size)
	dst = slices.Grow(dst, len(keys))
	for _, key := range keys {
		text.Write(key)
		dst = append(dst, text.String()[text.Len()-len(key):])
	}
	return dst
}

// Written returns the row that the batch has given a pair.
func (b *rowBatch) Written(at []byte) (row []byte, found bool) { return b.find(rowtable.Hash(at), at) }

// Pair returns the row of a pair from the batch, memory or Pebble.
func (b *rowBatch) Pair(at []byte, needsValue bool) (row []byte, err error) {
	d := b.data
	if value, found := b.Written(at); found {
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
		defer b.readAhead(d.store.readStats.disk.Waits.Load())
		err = d.store.filters.lookupPair(d.store.db, at, func(stored []byte) error {
			if stored == nil {
				d.noteFutileLookup(r.Bucket)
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

// readAhead follows a lookup in Pebble, before which so many reads had waited for the disk. If a command with many keys
// waits, it loads the blocks of them all. Otherwise, the shard would stop for one read after the other.
func (b *rowBatch) readAhead(waits uint64) {
	l, s := &b.lookup, b.data.store
	l.pace.note(s.readStats.disk.Waits.Load() > waits)
	if len(l.named) <= l.pace.seeks || !l.pace.shouldReadAhead() {
		return
	}
	l.pace.readAhead = true
	keys := b.data.unknownKeys(l.bucket, l.named)
	slices.SortFunc(keys, bytes.Compare)
	if s.prefetchClose(keys, math.MaxInt64) == 0 {
		s.prefetch(s.done, keys, s.filters.credit(l.bucket), len(keys)-1)
	}
}

// endCommand releases what only one command needs.
func (b *rowBatch) endCommand() {
	b.closeCursor()
	b.lookup.named = nil
}

// Own returns a row from the batch, the write buffer or Pebble. It keeps its iterator until the command ends, which is much
// faster for many rows in order.
func (b *rowBatch) Own(key []byte) (_ []byte, err error) {
	hash := rowtable.Hash(key)
	if value, found := b.find(hash, key); found {
		return value, nil
	}
	value, found, epoch := b.data.memory.Buffered(hash, key)
	if found {
		return value, nil
	}
	if b.cursor == nil || b.cursorEpoch != epoch { // an older iterator lacks the rows that have left the buffer
		b.closeCursor()
		if b.cursor, err = pebblerow.NewCursor(nil, b.data.store.db.NewIter); err != nil {
			return nil, err
		}
		b.cursorEpoch = epoch
	}
	return b.cursor.Seek(key)
}

func (b *rowBatch) closeCursor() {
	if b.cursor != nil {
		b.cursor.Close()
		b.cursor = nil
	}
}

// Scan reads an indexed batch, and Pebble below it.
func (b *rowBatch) Scan(start, end []byte, visit func(key, value []byte) (more bool, err error)) error {
	return pebblerow.Scan(b.Batch)(start, end, visit)
}

// Head reads an indexed batch, and Pebble below it.
func (b *rowBatch) Head(at []byte) (p Pair, err error) {
	err = b.data.store.filters.lookupPair(b.Batch, at, func(stored []byte) (err error) {
		if stored != nil {
			p, err = layout.SplitPair(stored)
			p.Value = nil // it belongs to Pebble
		}
		return err
	})
	return p, err
}
