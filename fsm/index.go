package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// The index of an ordered bucket has a row for each of its pairs in a shard, in the order of the keys. Each
// store derives it from its own pairs, and keeps it outside the shard's rows, where streams, hashes and sizes
// don't look.
//
// Sharding by key range would need no index, but ascending keys would all go to one shard. A replicated index would
// enlarge snapshots, and would have to be built through the log.
//
// An index exists if it has a mark: a row among the shard's own that says which slots the index is for, and up
// to which hash it has been built. From the mark on, every Pebble batch with pairs of these slots also has their
// index rows. So each state of Pebble, including the one after a crash, has an index that matches its pairs as far
// as the mark says. Whatever replaces or removes the shard's rows also removes the marks, and after a split they
// name the wrong slots. Readers then don't use the index until BuildIndexes has built it again.
//
// writeBuffer.pebbleMu is held from deriving index rows until they are committed.

// indexKeyspace is the prefix of all index rows. It is above the numbers of shards and below those of keyspaces.
const indexKeyspace = firstKeyspace - 1

// indexBytes is the size of what precedes the pair's key in the key of an index row.
const indexBytes = layout.ShardBytes + layout.BucketBytes

// indexPrefix returns the common prefix of the rows of an index.
func indexPrefix(shard sharding.Shard, bucket uint64) []byte {
	return layout.AppendPrefix(layout.ShardPrefix(indexKeyspace), shard, bucket)
}

// indexSpan returns the range of all indexes of a shard.
func indexSpan(shard sharding.Shard) pebble.KeyRange {
	const n = 2 * layout.ShardBytes
	return pebble.KeyRange{Start: indexPrefix(shard, 0)[:n], End: indexPrefix(shard+1, 0)[:n]}
}

func markKey(shard sharding.Shard, bucket uint64) []byte {
	return binary.BigEndian.AppendUint64(layout.LocalKey(shard, layout.LocalMark), bucket)
}

// indexMark is the state of an index: first slot u16 · last slot u16 · complete u8 · next u64.
type indexMark struct {
	slots    sharding.Range
	complete bool
	next     uint64 // the hash at which building continues
}

func (m indexMark) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(dst, m.slots.First), m.slots.Last)
	return binary.BigEndian.AppendUint64(codec.AppendBool(dst, m.complete), m.next)
}

func decodeMark(b []byte) (indexMark, error) {
	d := codec.NewDecoder(b)
	m := indexMark{slots: sharding.Range{First: d.U16(), Last: d.U16()}, complete: d.Bool(), next: d.U64()}
	return m, d.Finish()
}

// covers reports whether the index has exactly the keys of an area.
func (m indexMark) covers(a *layout.Area) bool { return m.complete && m.slots == a.Owned }

// index is an index with a mark.
type index struct {
	indexMark
	prefix []byte
	seed   maphash.Seed // hashes keys for knownKeys; each index has its own, so that it ignores the keys of an earlier one
}

func newIndex(shard sharding.Shard, bucket uint64, m indexMark) *index {
	return &index{indexMark: m, prefix: indexPrefix(shard, bucket), seed: maphash.MakeSeed()}
}

// loadIndexes reads the marks.
func (d *Data) loadIndexes() error {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.forgetIndexes()
	err := layout.Each(pebblerow.Scan(d.store.db), layout.LocalKey(d.shard, layout.LocalMark), func(name, row []byte) error {
		bucket, err := layout.DecodeNumber(name, row)
		if err != nil {
			return err
		}
		m, err := decodeMark(row)
		d.indexes[bucket] = newIndex(d.shard, bucket, m)
		if m.complete {
			d.complete.Store(bucket, m)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("fsm: the indexes of shard %d: %w", d.shard, err)
	}
	return nil
}

// forgetIndexes ends the maintenance of all indexes. The caller holds pebbleMu.
func (d *Data) forgetIndexes() {
	d.indexes, d.indexWork = make(map[uint64]*index), indexWork{}
	d.complete.Clear()
}

// removeIndexes removes the indexes of a shard whose rows are about to be replaced or removed. An open machine
// must be marked as replacing or dropped, so that BuildIndexes leaves it alone.
func (rt *restorer) removeIndexes(shard sharding.Shard) error {
	if d := rt.registry.opened(shard); d != nil {
		d.buffer.pebbleMu.Lock()
		defer d.buffer.pebbleMu.Unlock()
		d.forgetIndexes()
	}
	marks := pebblerow.Span(layout.LocalKey(shard, layout.LocalMark))
	it, err := rt.db.NewIter(marks)
	if err != nil {
		return err
	}
	some := it.First()
	if err := it.Close(); err != nil || !some {
		return err
	}
	b, rows := rt.db.NewBatch(), indexSpan(shard)
	return errors.Join(
		b.DeleteRange(marks.LowerBound, marks.UpperBound, nil),
		b.DeleteRange(rows.Start, rows.End, nil),
		rt.commitTo(b),
	)
}
