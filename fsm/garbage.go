package fsm

import (
	"encoding/binary"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// A deletion only writes a tombstone. The rows keep their space until a compaction joins the two, which
// ordinary writes may not cause for a long time. So a store notes how much it has deleted and where, and
// Reclaim compacts these places. The notes are estimates, and only in memory.

const (
	// maxSamples and maxSampledBytes limit how many deleted rows of a batch are read for their sizes.
	maxSamples, maxSampledBytes = 32, 16 << 20
	// maxGarbageNotes limits the buckets with a note. Deletions in others count for their whole space.
	maxGarbageNotes = 4096
	// rangesPerFlush limits the range deletions in a memtable. After each new one, the next read sorts
	// them all again.
	rangesPerFlush = 1024
	// maxListedBytes is the size in tables up to which a dropped bucket's pairs are listed. Beyond it, large values or
	// many tombstones would make Apply wait.
	maxListedBytes = 256 << 10
)

// spaceBucket is the pairs of a bucket in a space. Bucket 0 stands for the whole space.
type spaceBucket struct {
	space  sharding.Shard
	bucket uint64
}

// spaceBucketOf returns the place of a disk key.
func spaceBucketOf(key []byte) spaceBucket {
	return spaceBucket{sharding.Shard(binary.BigEndian.Uint32(key)), binary.BigEndian.Uint64(key[shardBytes:])}
}

func (p spaceBucket) rows() pebble.KeyRange {
	if p.bucket == 0 {
		return spaceRows(p.space)
	}
	prefix := pebblerow.AppendPrefix(nil, p.space, p.bucket)
	return pebble.KeyRange{Start: prefix, End: pebblerow.Successor(prefix)}
}

// garbage has the notes about deleted rows.
type garbage struct {
	ranges atomic.Uint64 // the number of range deletions since Open

	mu    sync.Mutex // guards bytes; no other lock is taken inside it
	bytes map[spaceBucket]int64
}

// add changes a note; negative bytes have been reclaimed.
func (g *garbage) add(at spaceBucket, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.bytes == nil {
		g.bytes = make(map[spaceBucket]int64)
	}
	if _, noted := g.bytes[at]; !noted && len(g.bytes) >= maxGarbageNotes {
		at.bucket = 0
	}
	g.bytes[at] += bytes
	if g.bytes[at] <= 0 {
		delete(g.bytes, at)
	}
}

func (g *garbage) notes() map[spaceBucket]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.bytes)
}

// isPairDeletion reports whether a row of a batch deletes a pair.
func isPairDeletion(key, value []byte) bool {
	return value == nil && binary.BigEndian.Uint64(key[shardBytes:]) != 0
}

// noteDeleted notes the sizes of pairs whose tombstones are about to be written to Pebble. It reads a sample.
func (s *Store) noteDeleted(keys [][]byte) {
	stride, read := (len(keys)+maxSamples-1)/maxSamples, 0
	for i := 0; i < len(keys); i += stride {
		bytes := 0
		err := s.lookupPair(s.db, keys[i], func(row []byte) error {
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
		s.garbage.add(spaceBucketOf(keys[i]), int64(bytes*min(stride, len(keys)-i)))
	}
}

// noteDeletedRange notes a range of a space that is about to get a range deletion.
func (s *Store) noteDeletedRange(start, end []byte) {
	s.noteRange(start, end)
	s.countRangeDeletion()
}

// noteRange notes the rows of a range as deleted, and returns their estimated size in tables.
func (s *Store) noteRange(start, end []byte) (bytes uint64) {
	bytes, _ = s.db.EstimateDiskUsage(start, end)                          // an error leaves 0
	s.garbage.add(spaceBucketOf(start), max(int64(bytes)-2*tableBlock, 0)) // even an empty range touches blocks
	return bytes
}

// deleteDropped completes rowBatch.dropPairs. It deletes the pairs of a small bucket one by one, because thousands
// of range deletions slow down reads and compactions. The shard's write buffer must be empty.
func (s *Store) deleteDropped(b *rowBatch, rows pebble.KeyRange) error {
	large := s.noteRange(rows.Start, rows.End) > maxListedBytes
	if !large && !b.Indexed() && !b.writesTo(rows) {
		return s.deleteRows(b.Batch, &pebble.IterOptions{LowerBound: rows.Start, UpperBound: rows.End})
	}
	s.countRangeDeletion()
	if b.Indexed() { // it already has the range deletion
		return nil
	}
	return b.Batch.DeleteRange(rows.Start, rows.End, nil)
}

// countRangeDeletion starts a flush after every rangesPerFlush calls.
func (s *Store) countRangeDeletion() {
	if s.garbage.ranges.Add(1)%rangesPerFlush == 0 {
		_, _ = s.db.AsyncFlush() // a failure reaches backgroundError
	}
}
