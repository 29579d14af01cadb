package fsm

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// maxBatchRows is the maximum length of a list of rows that is kept for the next batch.
const maxBatchRows = 4096

// rowBatch is a Pebble batch that also lists its rows for the write buffer and the value cache,
// because decoding them from the batch would take longer.
type rowBatch struct {
	*pebble.Batch
	rows    []rowtable.Write // the rows in order; their bytes are in Batch
	ranges  bool             // it also deletes ranges
	entries []batchEntry
	dropped []droppedPairs
	later   int  // estimated size of the rows that finish will add
	split   bool // it gives slots to another shard

	expiries          int    // the number of expiries that clients write
	firstDue, lastDue uint64 // the range of the times of its expiry rows; 0 if it has none
	deletedPairs      int    // includes expiredPairs
	expiredPairs      int

	copied    int               // size of the stored values that it writes again; see rewrite.go
	maxCopied int               // the limit of copied
	deferred  int               // size of the stored values that are rewritten after the batch
	heads     map[string][]byte // new heads, by disk key, of pairs that are rewritten after the batch; usually nil
	stored    storedRows        // the rows that commands have looked up

	newest map[uint32]int // the last of rows[:hashed] with each hash; only filled when a command reads
	hashed int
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
	b.entries = append(b.entries, batchEntry{e.mark(shardTime), len(b.rows)})
}

func (e *Entry) mark(shardTime uint64) Mark {
	mark := Mark{Index: e.Index, Time: shardTime}
	if e.Time != 0 {
		mark.Term = e.Term
	}
	return mark
}

// Set writes a row.
func (b *rowBatch) Set(key, value []byte, _ *pebble.WriteOptions) error {
	op := b.SetDeferred(len(key), len(value))
	copy(op.Key, key)
	copy(op.Value, value)
	return b.finish(op, true)
}

// Delete deletes a row.
func (b *rowBatch) Delete(key []byte, _ *pebble.WriteOptions) error {
	op := b.DeleteDeferred(len(key))
	copy(op.Key, key)
	return b.finish(op, false)
}

// expire deletes the row of a pair that has expired.
func (b *rowBatch) expire(key []byte) error {
	err := b.Delete(key, nil)
	b.rows[len(b.rows)-1].Expired = true
	b.expiredPairs++
	return err
}

// DeleteRange deletes some of the machine's own rows.
func (b *rowBatch) DeleteRange(start, end []byte, o *pebble.WriteOptions) error {
	b.ranges = true
	return b.Batch.DeleteRange(start, end, o)
}

// dropPairs deletes the pairs of a bucket. An indexed batch deletes them at once, because later commands read
// it. Others leave that to Store.deleteDropped, which runs when the write buffer is empty.
func (b *rowBatch) dropPairs(bucket uint64, rows pebble.KeyRange) error {
	b.ranges, b.dropped = true, append(b.dropped, droppedPairs{bucket, rows})
	if !b.Indexed() {
		return nil
	}
	return b.Batch.DeleteRange(rows.Start, rows.End, nil)
}

// writesTo reports whether the batch has a row in a range.
func (b *rowBatch) writesTo(rows pebble.KeyRange) bool {
	return slices.ContainsFunc(b.rows, func(r rowtable.Write) bool {
		return bytes.Compare(r.Key, rows.Start) >= 0 && bytes.Compare(r.Key, rows.End) < 0
	})
}

// finish completes a row whose key, and value if it is set, have been filled in.
func (b *rowBatch) finish(op *pebble.DeferredBatchOp, set bool) error {
	r := rowtable.Write{Key: op.Key}
	if set {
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

// full reports whether the batch must end before an entry with a command of the given size. That leaves each
// entry most of what a batch may copy.
func (b *rowBatch) full(command int) bool {
	return b.Len()+b.later+command > commitBytes || b.heads != nil || b.copied > b.maxCopied/4
}

// find returns the value that the batch gives a row, which is nil if it deletes the row.
func (b *rowBatch) find(hash uint32, key []byte) (value []byte, found bool) {
	if b.newest == nil {
		b.newest = make(map[uint32]int)
	}
	for ; b.hashed < len(b.rows); b.hashed++ {
		b.newest[rowtable.Hash(b.rows[b.hashed].Key)] = b.hashed
	}
	last, ok := b.newest[hash]
	for i := last; ok && i >= 0; i-- { // continues only if two keys have the same hash
		if bytes.Equal(b.rows[i].Key, key) {
			return b.rows[i].Value, true
		}
	}
	return nil, false
}

// bufferable reports whether the batch can go into a write buffer: it must consist of single rows,
// none of them large. An indexed batch cannot, because the next one like it would have to
// move the rows to Pebble.
func (b *rowBatch) bufferable(share int) bool {
	if b.Indexed() || b.ranges || b.heads != nil || b.Len() > share/2 || rowtable.SizeOf(b.rows) > share {
		return false
	}
	for i := range b.rows {
		r := &b.rows[i]
		if len(r.Key)+len(r.Value) > rowtable.MaxRowBytes {
			return false
		}
		r.Hash = rowtable.Hash(r.Key)
	}
	return true
}

// forgetRows releases the memory of the rows, and keeps part of the list for the next batch.
func (b *rowBatch) forgetRows() {
	b.heads, b.stored = nil, storedRows{}
	clear(b.rows)
	if cap(b.rows) > maxBatchRows {
		b.rows = nil
		b.newest = nil
	}
	if b.hashed > 0 {
		clear(b.newest)
		b.hashed = 0
	}
	b.rows, b.entries = b.rows[:0], b.entries[:0]
}
