package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The index of an ordered bucket has a row for each of its pairs in a shard, in the order of the keys. Each
// store derives it from its own pairs, and keeps it outside the shard's rows, where streams, hashes and sizes
// don't look.
//
// An index exists if it has a mark: a row among the shard's own that says which slots the index is for, and up
// to which hash it has been built. From the mark on, every Pebble batch with pairs of these slots also has their
// index rows. So each state of Pebble, including the one after a crash, has an index that matches its pairs as far
// as the mark says. Whatever replaces or removes the shard's rows also removes the marks, and after a split they
// name the wrong slots. Readers then don't use the index until BuildIndexes has built it again.
//
// writeBuffer.turn is held from deriving index rows until they are committed.

// indexSpace is the prefix of all index rows. It is above the numbers of shards and below those of spaces.
const indexSpace = firstSpace - 1

// indexBytes is the size of what precedes the pair's key in the key of an index row.
const indexBytes = shardBytes + bucketBytes

// indexPrefix returns the common prefix of the rows of an index.
func indexPrefix(shard sharding.Shard, bucket uint64) []byte {
	return appendBucketPrefix(shardPrefix(indexSpace), shard, bucket)
}

func markKey(shard sharding.Shard, bucket uint64) []byte {
	return binary.BigEndian.AppendUint64(localKey(shard, localMark), bucket)
}

// indexMark is the state of an index: first slot u16 · last slot u16 · complete u8 · next u64.
type indexMark struct {
	slots    sharding.Range
	complete bool
	next     uint64 // the hash at which building continues
}

func (m indexMark) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(dst, m.slots.First), m.slots.Last)
	return binary.BigEndian.AppendUint64(kv.AppendBool(dst, m.complete), m.next)
}

func decodeMark(b []byte) (indexMark, error) {
	d := kv.NewDecoder(b)
	m := indexMark{slots: sharding.Range{First: d.U16(), Last: d.U16()}, complete: d.Bool(), next: d.U64()}
	return m, d.Finish()
}

// covers reports whether the index has exactly the keys of an area.
func (m indexMark) covers(a *area) bool { return m.complete && m.slots == a.owned }

// index is an index with a mark.
type index struct {
	indexMark
	prefix []byte
	seed   maphash.Seed // for knownKeys; another one for each index voids the keys of its predecessor
}

func newIndex(shard sharding.Shard, bucket uint64, m indexMark) *index {
	return &index{indexMark: m, prefix: indexPrefix(shard, bucket), seed: maphash.MakeSeed()}
}

// loadIndexes reads the marks.
func (d *Data) loadIndexes() error {
	d.buffer.turn.Lock()
	defer d.buffer.turn.Unlock()
	d.indexes = make(map[uint64]*index)
	err := eachRow(d.store.db, localKey(d.shard, localMark), func(name, row []byte) error {
		if len(name) != 8 {
			return fmt.Errorf("a name of %d bytes, want 8", len(name))
		}
		m, err := decodeMark(row)
		bucket := binary.BigEndian.Uint64(name)
		d.indexes[bucket] = newIndex(d.shard, bucket, m)
		return err
	})
	if err != nil {
		return fmt.Errorf("fsm: the indexes of shard %d: %w", d.shard, err)
	}
	return nil
}

// removeIndexes removes the indexes of a shard whose rows are about to be replaced or removed. An open machine
// must be marked as replacing or dropped, so that BuildIndexes leaves it alone.
func (s *Store) removeIndexes(shard sharding.Shard) error {
	if d := s.opened(shard); d != nil {
		d.buffer.turn.Lock()
		defer d.buffer.turn.Unlock()
		clear(d.indexes)
	}
	marks := span(localKey(shard, localMark))
	it, err := s.db.NewIter(marks)
	if err != nil {
		return err
	}
	some := it.First()
	if err := it.Close(); err != nil || !some {
		return err
	}
	b := s.db.NewBatch()
	return errors.Join(
		b.DeleteRange(marks.LowerBound, marks.UpperBound, nil),
		b.DeleteRange(indexPrefix(shard, 0), indexPrefix(shard+1, 0), nil),
		s.commitTo(b),
	)
}

// knownKeys remembers recently written keys that have an index row without an expiry, so that overwriting
// them writes no index row. It holds seeded 64-bit hashes, each in the only place where it can be. A key is
// mistaken for another one in one of 2^64 writes.
type knownKeys [knownKeysPlaces]atomic.Uint64

// knownKeysPlaces makes knownKeys 8 MiB. A store allocates it when it first writes to an index.
const knownKeysPlaces = 1 << 20

// note records whether a key has such a row from now on, and reports whether it had and keeps one.
func (k *knownKeys) note(hash uint64, plain bool) (unchanged bool) {
	place := &k[(hash>>32*knownKeysPlaces)>>32]
	if hash |= 1; !plain { // 0 is an empty place
		place.CompareAndSwap(hash, 0)
		return false
	}
	return place.Swap(hash) == hash
}

// indexRow is a change of an index.
type indexRow struct {
	index   *index
	key     []byte // of the pair
	expiry  []byte // as in the pair's row; empty if it has none
	deleted bool
}

// indexRows collects the changes of indexes for one batch.
type indexRows struct {
	rows  []indexRow
	order []indexOrder

	bucket uint64 // of the previous row
	index  *index // of that bucket
}

var indexRowLists = sync.Pool{New: func() any { return new(indexRows) }}

// indexOrder sorts index rows by the eight bytes in which their keys begin to differ.
type indexOrder struct {
	head uint64
	at   int32
}

// derive adds the change of an index that a row needs, if any; value is nil if the row is deleted. The
// caller holds turn.
func (r *indexRows) derive(d *Data, key, value []byte) {
	if bucket := binary.BigEndian.Uint64(key[shardBytes:]); bucket != r.bucket {
		r.bucket, r.index = bucket, d.indexes[bucket]
	}
	ix := r.index
	if ix == nil || !ix.slots.Contains(sharding.SlotOf(binary.BigEndian.Uint64(key[bucketBytes:]))) {
		return
	}
	row := indexRow{index: ix, key: key[pairBytes:], deleted: value == nil}
	if !row.deleted {
		row.expiry = expiryIn(value)
	}
	if !d.store.knownKeys().note(maphash.Bytes(ix.seed, row.key), !row.deleted && len(row.expiry) == 0) {
		r.rows = append(r.rows, row)
	}
}

// expiryIn returns the part of a pair's row that has its expiry, or nil.
func expiryIn(row []byte) []byte {
	if len(row) < versionBytes+expiryBytes || binary.BigEndian.Uint64(row)&expiryMark == 0 {
		return nil
	}
	return row[versionBytes:][:expiryBytes]
}

// writeTo adds the rows to a batch and forgets them. Pebble inserts sorted rows several times faster. Changes of
// the same key stay in order.
func (r *indexRows) writeTo(b *pebble.Batch) error {
	defer func() {
		clear(r.rows)
		*r = indexRows{rows: r.rows[:0], order: r.order[:0]}
	}()
	for rest := r.rows; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].index == rest[0].index {
			n++
		}
		for _, o := range r.sorted(rest[:n]) {
			if err := rest[o.at].writeTo(b); err != nil {
				return err
			}
		}
		rest = rest[n:]
	}
	return nil
}

// sorted returns the order of rows of one index.
func (r *indexRows) sorted(rows []indexRow) []indexOrder {
	common := rows[0].key
	for i := range rows {
		for !bytes.HasPrefix(rows[i].key, common) {
			common = common[:min(len(common)-1, len(rows[i].key))]
		}
	}
	r.order = r.order[:0]
	for i := range rows {
		var head [8]byte
		copy(head[:], rows[i].key[len(common):])
		r.order = append(r.order, indexOrder{binary.BigEndian.Uint64(head[:]), int32(i)})
	}
	slices.SortFunc(r.order, func(a, b indexOrder) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		return cmp.Or(bytes.Compare(rows[a.at].key, rows[b.at].key), cmp.Compare(a.at, b.at))
	})
	return r.order
}

func (r *indexRow) writeTo(b *pebble.Batch) error {
	var op *pebble.DeferredBatchOp
	if r.deleted {
		op = b.DeleteDeferred(indexBytes + len(r.key))
	} else {
		op = b.SetDeferred(indexBytes+len(r.key), len(r.expiry))
		copy(op.Value, r.expiry)
	}
	copy(op.Key, r.index.prefix)
	copy(op.Key[indexBytes:], r.key)
	return op.Finish()
}

// indexTable adds the index rows of a table to the batch to which it has just been written. The caller holds turn.
func (d *Data) indexTable(t *rowTable, b *pebble.Batch) error {
	if len(d.indexes) == 0 {
		return nil
	}
	rows := indexRowLists.Get().(*indexRows)
	defer indexRowLists.Put(rows)
	for _, o := range t.order { // by bucket
		if r := t.row(o.at); r.state() == rowDeleted {
			rows.derive(d, r.key(), nil)
		} else {
			rows.derive(d, r.key(), r.value())
		}
	}
	return rows.writeTo(b)
}

// commitIndexed commits a batch that bypasses the write buffer, with its index rows.
func (d *Data) commitIndexed(b *rowBatch) error {
	d.buffer.turn.Lock()
	defer d.buffer.turn.Unlock()
	if len(d.indexes) > 0 {
		rows := indexRowLists.Get().(*indexRows)
		defer indexRowLists.Put(rows)
		for i := range b.rows {
			rows.derive(d, b.rows[i].key, b.rows[i].value)
		}
		if err := rows.writeTo(b.Batch); err != nil {
			return err
		}
	}
	return b.Commit(pebble.NoSync)
}
