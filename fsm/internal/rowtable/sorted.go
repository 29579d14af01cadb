package rowtable

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// rowOrder sorts rows by the part of their keys that follows the prefix: for pairs, the bucket and
// hash. That is nearly always sufficient.
type rowOrder struct {
	bucket, hash uint64
	at           uint32 // the row's place
}

// Sorted has the rows of a table in the order of their keys. Its zero value has none.
type Sorted struct {
	table *Table
	order []rowOrder
}

// Len returns the number of rows.
func (s *Sorted) Len() int { return len(s.order) }

// Row returns the i-th row.
func (s *Sorted) Row(i int) Row { return s.table.row(s.order[i].at) }

// Before returns the number of rows with smaller keys than key, which is without its prefix.
func (s *Sorted) Before(key []byte) int {
	n, _ := slices.BinarySearchFunc(s.order, key, func(o rowOrder, key []byte) int {
		return bytes.Compare(s.table.row(o.at).Key()[prefixBytes:], key)
	})
	return n
}

// Sort returns the rows in order. The result is valid until the table changes or is sorted again.
func (t *Table) Sort() Sorted {
	t.order = slices.Grow(t.order[:0], len(t.rows))
	var start [prefixBytes + 8 + 8]byte
	for _, at := range t.rows {
		r := t.row(at)
		if r.state() == rowMoved {
			continue
		}
		clear(start[copy(start[:], r.Key()):])
		t.order = append(t.order, rowOrder{
			bucket: binary.BigEndian.Uint64(start[prefixBytes:]),
			hash:   binary.BigEndian.Uint64(start[prefixBytes+8:]),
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
		return bytes.Compare(t.row(a.at).Key(), t.row(b.at).Key())
	})
	return Sorted{t, t.order}
}

// touchAhead is how many rows AddTo touches before it copies them.
const touchAhead = 32

// sink receives what AddTo touches, so that the compiler keeps the reads.
var sink atomic.Uint64

// AddTo adds all rows to a batch, in order. visit sees each row while that is in the processor's
// cache; value is nil if the row is deleted.
func (t *Table) AddTo(b *pebble.Batch, visit func(key, value []byte)) error {
	order, touched := t.Sort().order, uint64(0)
	defer func() { sink.Store(touched) }()
	for i, o := range order {
		if i%touchAhead == 0 { // see First
			for _, next := range order[i:min(i+touchAhead, len(order))] {
				touched += t.Touch(uint64(next.at + 1))
			}
		}
		var err error
		var value []byte
		r := t.row(o.at)
		if r.Deleted() {
			err = b.Delete(r.Key(), nil)
		} else {
			value = r.Value()
			err = b.Set(r.Key(), value, nil)
		}
		if err != nil {
			return err
		}
		visit(r.Key(), value)
	}
	return nil
}

// Copy returns a copy of a table. It can be sorted but not searched with Find, because slots are not copied.
func Copy(from *Table) *Table {
	t := New()
	for at := 0; at < from.used; at += chunkBytes {
		i := at / chunkBytes
		if i == len(t.chunks) {
			t.chunks = append(t.chunks, make([]byte, chunkBytes))
		}
		copy(t.chunks[i], from.chunks[i][:min(chunkBytes, from.used-at)])
	}
	t.rows = append(t.rows, from.rows...)
	t.used = from.used
	t.bytes = from.bytes
	return t
}
