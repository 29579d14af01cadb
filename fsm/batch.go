package fsm

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/fsm/internal/shardmem"
)

// maxBatchRows is the maximum length of a list of rows that is kept for the next batch. A batch takes no further
// entry once it has half as many, so the list rarely outgrows that, and the rows stay in the processor's cache.
const maxBatchRows = 4096

// rowBatch is a Pebble batch that also lists its rows for the write buffer and the value cache,
// because decoding them from the batch would take longer. That of a data shard is the apply.Rows of its commands:
// this file has the writes, and batch_read.go the reads.
type rowBatch struct {
	Batch    *pebble.Batch
	data     *Data       // nil for the catalogue
	commands apply.Batch // what the commands get, and what they report

	rows    []rowtable.Write // the rows in order; their bytes are in Batch
	ranges  bool             // it also deletes ranges
	entries []batchEntry
	dropped []droppedPairs

	reserved     *pebble.DeferredBatchOp // the row that Add completes
	deletes      bool                    // whether that row is a deletion
	deletedPairs int                     // includes expiredPairs
	expiredPairs int

	cursor      *pebblerow.Cursor // for Own; nil until a row is not in memory
	cursorEpoch shardmem.Epoch    // from before the cursor was opened

	copied    int               // size of the stored values that it writes again; see batch_rewrite.go
	maxCopied int               // the limit of copied
	deferred  int               // size of the stored values that are rewritten after the batch
	heads     map[string][]byte // new heads, by disk key, of pairs that are rewritten after the batch; usually nil
	stored    storedRows        // the rows that commands have looked up

	index  rowtable.Index // finds rows; only filled when a command reads
	lookup startsLookup   // memory for PairStarts
}

// droppedPairs is a shard's part of a bucket that a batch drops.
type droppedPairs struct {
	bucket uint64
	rows   pebble.KeyRange
}

// batchEntry tells where the rows of an entry begin.
type batchEntry struct {
	Mark
	row int
}

// begin records that the rows of another entry follow.
func (b *rowBatch) begin(e *Entry, shardTime uint64) {
	if len(b.stored.byKey) > maxBatchRows { // entries that write nothing never fill the batch
		b.stored = storedRows{}
	}
	b.entries = append(b.entries, batchEntry{markOf(e, shardTime), len(b.rows)})
}

func markOf(e *Entry, shardTime uint64) Mark {
	mark := Mark{Index: e.Index, Time: shardTime}
	if e.Time != 0 {
		mark.Term = e.Term
	}
	return mark
}

// Reserve returns the memory for a row that is set.
func (b *rowBatch) Reserve(keyBytes, valueBytes int) (key, value []byte) {
	b.reserved, b.deletes = b.Batch.SetDeferred(keyBytes, valueBytes), false
	return b.reserved.Key, b.reserved.Value
}

// ReserveDeletion returns the memory for the key of a row that is deleted.
func (b *rowBatch) ReserveDeletion(keyBytes int) (key []byte) {
	b.reserved, b.deletes = b.Batch.DeleteDeferred(keyBytes), true
	return b.reserved.Key
}

// Add completes the row whose memory has been filled.
func (b *rowBatch) Add() error {
	op := b.reserved
	r := rowtable.Write{Key: op.Key, Hash: rowtable.Hash(op.Key)}
	if !b.deletes {
		r.Value = op.Value[:len(op.Value):len(op.Value)]
	}
	if layout.IsPairDeletion(r.Key, r.Value) {
		b.deletedPairs++
	}
	b.rows = append(b.rows, r)
	if b.heads != nil {
		delete(b.heads, string(op.Key))
	}
	return op.Finish() // updates the index of an indexed batch
}

// Expire deletes the row of a pair that has expired.
func (b *rowBatch) Expire(at []byte) error {
	copy(b.ReserveDeletion(len(at)), at)
	err := b.Add()
	b.rows[len(b.rows)-1].Expired = true
	b.expiredPairs++
	return err
}

// SetForChild does not list the row. A split bypasses the write buffer, so that would only cost memory.
func (b *rowBatch) SetForChild(key, value []byte) error { return b.Batch.Set(key, value, nil) }

// DeleteOwn deletes some of the machine's own rows.
func (b *rowBatch) DeleteOwn(start, end []byte) error {
	b.ranges = true
	return b.Batch.DeleteRange(start, end, nil)
}

// DropPairs deletes the pairs of a bucket. An indexed batch deletes them at once, because later commands read
// it. Others leave that to garbage.deleteDropped, which runs when the write buffer is empty.
func (b *rowBatch) DropPairs(bucket uint64, start, end []byte) error {
	b.ranges, b.dropped = true, append(b.dropped, droppedPairs{bucket, pebble.KeyRange{Start: start, End: end}})
	if !b.Batch.Indexed() {
		return nil
	}
	return b.Batch.DeleteRange(start, end, nil)
}

// writesTo reports whether the batch has a row in a range.
func (b *rowBatch) writesTo(rows pebble.KeyRange) bool {
	return slices.ContainsFunc(b.rows, func(r rowtable.Write) bool {
		return bytes.Compare(r.Key, rows.Start) >= 0 && bytes.Compare(r.Key, rows.End) < 0
	})
}

// full reports whether the batch must end before an entry with a command of the given size. That leaves each
// entry most of what a batch may copy.
func (b *rowBatch) full(command int) bool {
	if len(b.rows) >= maxBatchRows/2 || b.heads != nil || b.copied > b.maxCopied/4 {
		return true
	}
	return b.Batch.Len()+b.commands.LaterBytes+command > commitBytes
}

// find returns the value that the batch gives a row, which is nil if it deletes the row.
func (b *rowBatch) find(hash uint32, key []byte) (value []byte, found bool) {
	if r := b.index.Last(b.rows, hash, key); r != nil {
		return r.Value, true
	}
	return nil, false
}

// bufferable reports whether the batch can go into a write buffer: it must consist of single rows,
// none of them large. An indexed batch cannot, because the next one like it would have to
// move the rows to Pebble.
func (b *rowBatch) bufferable(share int) bool {
	if b.Batch.Indexed() || b.ranges || b.heads != nil || b.Batch.Len() > share/2 || rowtable.SizeOf(b.rows) > share {
		return false
	}
	for i := range b.rows {
		if r := &b.rows[i]; len(r.Key)+len(r.Value) > rowtable.MaxRowBytes {
			return false
		}
	}
	return true
}

// forgetRows releases the memory of the rows, and keeps part of the list for the next batch.
func (b *rowBatch) forgetRows() {
	b.heads, b.stored = nil, storedRows{}
	clear(b.rows)
	if cap(b.rows) > maxBatchRows {
		b.rows, b.index, b.lookup = nil, rowtable.Index{}, startsLookup{}
	}
	b.index.Reset()
	b.rows, b.entries = b.rows[:0], b.entries[:0]
}
