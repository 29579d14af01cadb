package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// chunkBytes is the size of the chunks in which a table allocates memory for rows.
	chunkBytes = 64 << 10
	// bufferedBytes is the maximum size of a row, key and value, in a table.
	bufferedBytes = 32 << 10
	// bufferedRowBytes is what a row uses besides its part of a chunk: slots, its place, and its
	// rowOrder when rows are moved.
	bufferedRowBytes = 52
	// pebbleRowBytes is what Pebble adds for a row of a batch to the size of its key and value.
	pebbleRowBytes = 196
)

// rowTable is a hash table of rows with open addressing: finding or replacing a row touches only
// one cache line of slots and the row. Rows are never removed individually. The hash is seeded, so
// nobody can choose keys that collide.
type rowTable struct {
	slots  []uint64 // 0, or a hash in the upper 32 bits and the row's place plus one in the lower ones
	rows   []uint32 // places
	chunks [][]byte // a place is an offset into all chunks in sequence
	used   int      // bytes of chunks in use, from the start
	bytes  int      // of keys and of the room for values
	order  []rowOrder

	touched uint64 // uses what touch reads, so that the compiler keeps the reads
}

// leastSlots is the number of slots of the smallest table; it is always a power of two.
const leastSlots = 64

var rowSeed = maphash.MakeSeed()

// hashRow hashes a row's key, which is without its shard or space, because a restore may give a shard
// another space while a reader looks for a row.
func hashRow(key []byte) uint32 { return uint32(maphash.Bytes(rowSeed, key)) }

var rowTables = sync.Pool{New: func() any { return &rowTable{slots: make([]uint64, leastSlots)} }}

// bufferedRow starts with a row:
//
//	state u16 · key's length u16 · value's room u16 · value's length u16 · key · room for a value
//
// in the machine's native byte order, because it never leaves memory.
type bufferedRow []byte

const rowHead = 8

// States of a row.
const (
	rowSet     = iota
	rowDeleted // the row is to be deleted
	rowMoved   // replaced by another row for the same key with more room
)

func (r bufferedRow) state() uint16     { return binary.NativeEndian.Uint16(r) }
func (r bufferedRow) setState(s uint16) { binary.NativeEndian.PutUint16(r, s) }
func (r bufferedRow) keyBytes() int     { return int(binary.NativeEndian.Uint16(r[2:])) }
func (r bufferedRow) room() int         { return int(binary.NativeEndian.Uint16(r[4:])) }
func (r bufferedRow) key() []byte       { return r[rowHead : rowHead+r.keyBytes()] }

func (r bufferedRow) value() []byte {
	at := rowHead + r.keyBytes()
	return r[at : at+int(binary.NativeEndian.Uint16(r[6:]))]
}

// write sets the value of a row, which must have room for it; nil marks the row as deleted.
func (r bufferedRow) write(value []byte) {
	if value == nil {
		r.setState(rowDeleted)
		return
	}
	r.setState(rowSet)
	binary.NativeEndian.PutUint16(r[6:], uint16(len(value)))
	copy(r[rowHead+r.keyBytes():], value)
}

// row returns the row at a place.
func (t *rowTable) row(at uint32) bufferedRow { return t.chunks[at/chunkBytes][at%chunkBytes:] }

// find returns the slot of a key and its row. If the row is nil, the slot is free and reserved for
// the key.
func (t *rowTable) find(hash uint32, key []byte) (slot int, r bufferedRow) {
	for slot = int(hash) & (len(t.slots) - 1); ; slot = (slot + 1) & (len(t.slots) - 1) {
		s := t.slots[slot]
		if s == 0 {
			return slot, nil
		}
		if uint32(s>>32) == hash {
			if r := t.row(uint32(s) - 1); bytes.Equal(r.key(), key) {
				return slot, r
			}
		}
	}
}

// size returns the memory that the rows use. A nil table has none.
func (t *rowTable) size() int {
	if t == nil {
		return 0
	}
	return t.used + bufferedRowBytes*len(t.rows)
}

// pebbleSize returns what Pebble counts for the rows in a batch.
func (t *rowTable) pebbleSize() int { return t.bytes + pebbleRowBytes*len(t.rows) }

// put writes a row; value is nil to delete it.
func (t *rowTable) put(hash uint32, key, value []byte) {
	slot, r := t.find(hash, key)
	switch {
	case r == nil:
		r = t.add(slot, hash, key, len(value))
		t.grow()
	case len(value) > r.room():
		r.setState(rowMoved)
		r = t.add(slot, hash, key, len(value))
	}
	r.write(value)
}

// add creates a row and points the slot to it.
func (t *rowTable) add(slot int, hash uint32, key []byte, room int) bufferedRow {
	size := rowHead + len(key) + room
	if left := chunkBytes - t.used%chunkBytes; size > left {
		t.used += left
	}
	if t.used/chunkBytes == len(t.chunks) {
		t.chunks = append(t.chunks, make([]byte, chunkBytes))
	}
	at := uint32(t.used)
	t.used += size
	t.bytes += len(key) + room
	t.slots[slot] = uint64(hash)<<32 | uint64(at+1)
	t.rows = append(t.rows, at)
	r := t.row(at)
	binary.NativeEndian.PutUint16(r[2:], uint16(len(key)))
	binary.NativeEndian.PutUint16(r[4:], uint16(room))
	copy(r[rowHead:], key)
	return r
}

// grow keeps a quarter of the slots free.
func (t *rowTable) grow() {
	if len(t.rows) <= len(t.slots)/4*3 {
		return
	}
	old := t.slots
	t.slots = make([]uint64, 2*len(old))
	for _, s := range old {
		if s == 0 {
			continue
		}
		slot := int(s>>32) & (len(t.slots) - 1)
		for t.slots[slot] != 0 {
			slot = (slot + 1) & (len(t.slots) - 1)
		}
		t.slots[slot] = s
	}
}

// rowOrder sorts rows by the part of their keys that follows the shard: for pairs, the bucket and
// hash. That is nearly always sufficient.
type rowOrder struct {
	bucket, hash uint64
	at           uint32 // the row's place
}

func (t *rowTable) sorted() []rowOrder {
	t.order = slices.Grow(t.order[:0], len(t.rows))
	var start [pairBytes]byte
	for _, at := range t.rows {
		r := t.row(at)
		if r.state() == rowMoved {
			continue
		}
		clear(start[copy(start[:], r.key()):])
		t.order = append(t.order, rowOrder{
			bucket: binary.BigEndian.Uint64(start[shardBytes:]),
			hash:   binary.BigEndian.Uint64(start[bucketBytes:]),
			at:     at,
		})
	}
	slices.SortFunc(t.order, func(a, b rowOrder) int {
		switch {
		case a.bucket != b.bucket:
			return cmp.Compare(a.bucket, b.bucket)
		case a.hash < b.hash:
			return -1
		case a.hash > b.hash:
			return 1
		}
		return bytes.Compare(t.row(a.at).key(), t.row(b.at).key())
	})
	return t.order
}

// touchAhead is how many rows writeTo touches before it copies them.
const touchAhead = 32

// sink receives what writeTo touches, so that the compiler keeps the reads.
var sink atomic.Uint64

// writeTo adds all rows to a batch. visit sees each row while that is in the processor's
// cache; value is nil if the row is deleted.
func (t *rowTable) writeTo(b *pebble.Batch, visit func(key, value []byte)) error {
	order, touched := t.sorted(), uint64(0)
	defer func() { sink.Store(touched) }()
	for i, o := range order {
		if i%touchAhead == 0 { // see first
			for _, next := range order[i:min(i+touchAhead, len(order))] {
				touched += t.touch(uint64(next.at + 1))
			}
		}
		var err error
		var value []byte
		r := t.row(o.at)
		if r.state() == rowDeleted {
			err = b.Delete(r.key(), nil)
		} else {
			value = r.value()
			err = b.Set(r.key(), value, nil)
		}
		if err != nil {
			return err
		}
		visit(r.key(), value)
	}
	return nil
}

// copyRows copies the rows of another table into this one, which must be empty. The copies can be
// sorted but not looked up, because slots are not copied.
func (t *rowTable) copyRows(from *rowTable) {
	for at := 0; at < from.used; at += chunkBytes {
		i := at / chunkBytes
		if i == len(t.chunks) {
			t.chunks = append(t.chunks, make([]byte, chunkBytes))
		}
		copy(t.chunks[i], from.chunks[i][:min(chunkBytes, from.used-at)])
	}
	t.rows, t.used, t.bytes = append(t.rows, from.rows...), from.used, from.bytes
}

// reset removes all rows and keeps the memory, but halves the slots if the table was mostly empty.
func (t *rowTable) reset() {
	if len(t.slots) > leastSlots && len(t.rows) < len(t.slots)/8 {
		t.slots = make([]uint64, len(t.slots)/2)
	} else {
		clear(t.slots)
	}
	t.rows, t.order, t.used, t.bytes = t.rows[:0], t.order[:0], 0, 0
}

// batchRow is a row of a batch on its way into a table.
type batchRow struct {
	hash       uint32
	slot       uint64
	key, value []byte // a nil value means that the row is to be deleted
	expired    bool   // because the pair has expired
}

// mostBatchRows is the maximum length of a list of rows that is kept for the next batch.
const mostBatchRows = 4096

// sizeOf returns the memory that rows would use in a table.
func sizeOf(rows []batchRow) int {
	bytes := len(rows) * (rowHead + bufferedRowBytes)
	for i := range rows {
		bytes += len(rows[i].key) + len(rows[i].value)
	}
	return bytes
}

// putAll writes rows after touching their places; see first.
func (t *rowTable) putAll(rows []batchRow) {
	for i := range rows {
		rows[i].slot = t.first(rows[i].hash)
	}
	for i := range rows {
		t.touched += t.touch(rows[i].slot)
	}
	for i := range rows {
		t.put(rows[i].hash, rows[i].key, rows[i].value)
	}
}

// first returns the first slot that a row with this hash can have. Nearly every slot and every row
// misses the processor's caches, and finding rows one by one waits for each miss. Reading all slots
// first and then touching all rows overlaps these waits, which halves the time for a batch.
func (t *rowTable) first(hash uint32) uint64 { return t.slots[int(hash)&(len(t.slots)-1)] }

// touch reads a byte from each of the first two cache lines of a slot's row.
func (t *rowTable) touch(slot uint64) uint64 {
	if slot == 0 {
		return 0
	}
	r := t.row(uint32(slot) - 1)
	return uint64(r[0]) + uint64(r[min(64, len(r)-1)])
}
