package rowtable

import (
	"bytes"
	"slices"
)

// Write is a row on its way into a table.
type Write struct {
	Key, Value []byte // a nil Value deletes the row
	Hash       uint32 // Hash(Key)
	Expired    bool   // the row is deleted because its pair has expired; a table ignores it
	HeadOnly   bool   // Value is only the beginning of the row; a table must not get such a row
	slot       uint64
}

// SizeOf returns the memory that rows would use in a table.
func SizeOf(rows []Write) int {
	bytes := len(rows) * (rowHead + rowOverhead)
	for i := range rows {
		bytes += len(rows[i].Key) + len(rows[i].Value)
	}
	return bytes
}

// Index finds rows in a list of writes that only grows. It does nothing until it is asked. The zero value is ready for use.
type Index struct {
	slots   []uint32 // 0, or a position in the list plus one; at most half of them are used
	indexed int      // the length of the list at the last call
}

// Last returns the last of the rows that has a key, or nil.
func (x *Index) Last(rows []Write, hash uint32, key []byte) *Write {
	if len(x.slots) <= 2*len(rows) {
		size := max(len(x.slots), minSlots)
		for size <= 2*len(rows) {
			size *= 4
		}
		x.slots, x.indexed = slices.Grow(x.slots[:0], size)[:size], 0
		clear(x.slots)
	}
	for ; x.indexed < len(rows); x.indexed++ {
		r := &rows[x.indexed]
		*x.slot(rows, r.Hash, r.Key) = uint32(x.indexed + 1)
	}
	if at := *x.slot(rows, hash, key); at != 0 {
		return &rows[at-1]
	}
	return nil
}

// slot returns the slot that has a key, or else the free one for it.
func (x *Index) slot(rows []Write, hash uint32, key []byte) *uint32 {
	for i := int(hash); ; i++ {
		s := &x.slots[i&(len(x.slots)-1)]
		if *s == 0 || rows[*s-1].Hash == hash && bytes.Equal(rows[*s-1].Key, key) {
			return s
		}
	}
}

// Reset prepares the index for another list, and keeps its memory.
func (x *Index) Reset() { x.slots = x.slots[:0] }
