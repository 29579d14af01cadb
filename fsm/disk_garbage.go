package fsm

import (
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// The store measures what it deletes, so that Reclaim knows where to compact (compaction.Garbage).

const (
	// maxSamples and maxSampledBytes limit how many deleted rows of a batch are read for their sizes.
	maxSamples, maxSampledBytes = 32, 16 << 20
	// rangesPerFlush limits the range deletions in a memtable. After each new one, the next read sorts
	// them all again.
	rangesPerFlush = 1024
	// maxListedBytes is the size in tables up to which a dropped bucket's pairs are listed. Beyond it, large values or
	// many tombstones would make Apply wait.
	maxListedBytes = 256 << 10
)

// garbage measures the rows that are deleted from Pebble.
type garbage struct {
	*engine
	filters *filterUse
	sizes   *compaction.Garbage

	rangeDeletions atomic.Uint64 // counted since Open
}

// keyspaceBucket is the pairs of a bucket in a keyspace.
type keyspaceBucket struct {
	keyspace sharding.Shard
	bucket   uint64
}

// keyspaceBucketOf returns the place of a disk key.
func keyspaceBucketOf(key []byte) keyspaceBucket {
	return keyspaceBucket{sharding.Shard(binary.BigEndian.Uint32(key)), layout.BucketOf(key)}
}

func (p keyspaceBucket) rows() pebble.KeyRange {
	prefix := layout.AppendPrefix(nil, p.keyspace, p.bucket)
	return pebble.KeyRange{Start: prefix, End: layout.Successor(prefix)}
}

// noteDeleted notes the sizes of pairs whose tombstones are about to be written to Pebble. It reads a sample.
func (g *garbage) noteDeleted(keys [][]byte) {
	stride, read := (len(keys)+maxSamples-1)/maxSamples, 0
	for i := 0; i < len(keys); i += stride {
		bytes := 0
		err := g.filters.lookupPair(g.db, keys[i], func(row []byte) error {
			bytes = len(row)
			return nil
		})
		if err != nil || bytes == 0 { // Pebble reports damage itself
			continue
		}
		bytes += len(keys[i])
		read += bytes
		if read > maxSampledBytes {
			stride = len(keys) // the rest probably has rows like this one
		}
		g.noteEach(keys[i:min(i+stride, len(keys))], bytes)
	}
}

// noteEach notes so many bytes for each key, in its own bucket.
func (g *garbage) noteEach(keys [][]byte, bytes int) {
	for len(keys) > 0 {
		at, n := keyspaceBucketOf(keys[0]), 1
		for n < len(keys) && keyspaceBucketOf(keys[n]) == at {
			n++
		}
		g.sizes.Add(at.keyspace, at.bucket, int64(n*bytes))
		keys = keys[n:]
	}
}

// noteDeletedExpiries notes the size of expiry rows that the current batch deletes.
func (d *Data) noteDeletedExpiries(bytes int) {
	if bytes > 0 {
		d.store.compactions.Garbage.Add(d.keyspace(), 0, int64(bytes))
		d.buffer.deletedExpiryBytes.Add(int64(bytes))
		d.buffer.hasDeletions.Store(true)
	}
}

// noteDeletedRange notes a range of a keyspace that is about to get a range deletion.
func (g *garbage) noteDeletedRange(start, end []byte) {
	g.noteRange(start, end)
	g.countRangeDeletion()
}

// noteRange notes the rows of a range as deleted, and returns their estimated size in tables.
func (g *garbage) noteRange(start, end []byte) (bytes uint64) {
	bytes, _ = g.db.EstimateDiskUsage(start, end) // an error leaves 0
	at := keyspaceBucketOf(start)
	if at.bucket == 0 { // the range is a whole keyspace
		at.bucket = compaction.AllBuckets
	}
	g.sizes.Add(at.keyspace, at.bucket, max(int64(bytes)-2*tableBlock, 0)) // even an empty range touches blocks
	return bytes
}

// deleteDropped completes rowBatch.DropPairs. It deletes the pairs of a small bucket one by one, because thousands
// of range deletions slow down reads and compactions. The shard's write buffer must be empty.
func (g *garbage) deleteDropped(b *rowBatch, rows pebble.KeyRange) error {
	large := g.noteRange(rows.Start, rows.End) > maxListedBytes
	if !large && !b.Batch.Indexed() && !b.writesTo(rows) {
		return g.deleteRows(b.Batch, &pebble.IterOptions{LowerBound: rows.Start, UpperBound: rows.End})
	}
	g.countRangeDeletion()
	if b.Batch.Indexed() { // it already has the range deletion
		return nil
	}
	return b.Batch.DeleteRange(rows.Start, rows.End, nil)
}

// countRangeDeletion starts a flush after every rangesPerFlush calls.
func (g *garbage) countRangeDeletion() {
	if g.rangeDeletions.Add(1)%rangesPerFlush == 0 {
		_, _ = g.db.AsyncFlush() // a failure reaches backgroundError
	}
}

// deleteRows deletes the rows within bounds. It uses a range deletion only if there are many, because each
// one slows down all reads until the next flush.
func (g *garbage) deleteRows(b *pebble.Batch, bounds *pebble.IterOptions) error {
	it, err := g.db.NewIter(bounds)
	if err != nil {
		return err
	}
	it.First()
	for n := 0; n < indexCost && it.Valid() && err == nil; n++ {
		err = b.Delete(it.Key(), nil)
		it.Next()
	}
	if it.Valid() && err == nil {
		err = b.DeleteRange(bounds.LowerBound, bounds.UpperBound, nil)
		g.noteDeletedRange(bounds.LowerBound, bounds.UpperBound)
	}
	return errors.Join(err, it.Close()) // includes the iterator's own error
}
