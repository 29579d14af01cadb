package apply

import "github.com/manykv/manykv/fsm/internal/layout"

// Rows are the rows of a shard, as the commands of one batch see them. Reads include the batch's changes. An error is a
// failure of the store, and stops the machine.
//
// Keys that are passed to an interface move to the heap. So commands write a row by filling the memory of the batch.
type Rows interface {
	// Reserve returns the memory for a row that is set, and ReserveDeletion that for the key of one that is deleted.
	// The caller fills it, and then calls Add.
	Reserve(keyBytes, valueBytes int) (key, value []byte)
	ReserveDeletion(keyBytes int) (key []byte)
	Add() error
	// Expire deletes a pair that has expired.
	Expire(at []byte) error
	// Rewrite gives a stored pair another head. value is that of the pair.
	Rewrite(at []byte, stamp, expiry uint64, value []byte) error
	// DeleteOwn deletes a range of the machine's own rows, and DropPairs the range with a bucket's pairs.
	DeleteOwn(start, end []byte) error
	DropPairs(bucket uint64, start, end []byte) error

	// Pair returns the row of a pair, or nil. Unless needsValue is set, the value may be cut short. It ignores
	// DropPairs, so commands must not ask for a dropped bucket.
	Pair(at []byte, needsValue bool) ([]byte, error)
	// PairStarts returns the first bytes of the rows that some keys had before the batch, as far as memory has them.
	// An element is empty if the pair is missing, and nil if only Pair can tell. They are valid until the next call.
	PairStarts(bucket uint64, keys [][]byte, bytes int) [][]byte
	// Written returns the row that the batch has given a pair, which is nil if it deletes the pair.
	Written(at []byte) (row []byte, found bool)
	// Own returns a row that is not a pair, or nil. It is valid until the next call, and ignores DeleteOwn.
	Own(key []byte) ([]byte, error)

	// Only commands for which ReadsRanges is true may call the remaining methods.

	// Scan is a layout.Scan. It does not see the changes that visit makes.
	Scan(start, end []byte, visit func(key, value []byte) (more bool, err error)) error
	// Head returns a pair without its value, even if it has expired.
	Head(at []byte) (layout.Pair, error)
	// SetForChild sets a row of a shard that is split off.
	SetForChild(key, value []byte) error
}

// Batch collects what consecutive entries do. Commands fill in the fields after Rows, for the store's bookkeeping.
type Batch struct {
	Rows

	LaterBytes int  // estimated size of the rows that State.Finish will add
	Split      bool // it gives slots to another shard
	Joined     bool // it completes a change that was too large for one command

	Expiries           int    // the number of expiries that clients write
	FirstDue, LastDue  uint64 // the range of the times of its expiry rows; 0 if it has none
	DeletedExpiryBytes int    // the size of the expiry rows that it deletes, and that no other row replaces
}

// Set writes a row.
func Set(rows Rows, key, value []byte) error {
	k, v := rows.Reserve(len(key), len(value))
	copy(k, key)
	copy(v, value)
	return rows.Add()
}

// SetPair writes a pair. A command must also file a new expiry (putExpiry).
func SetPair(rows Rows, at []byte, stamp, expiry uint64, value []byte) error {
	head := layout.HeadBytes(expiry)
	key, row := rows.Reserve(len(at), head+len(value))
	copy(key, at)
	layout.PutHead(row, stamp, expiry)
	copy(row[head:], value)
	return rows.Add()
}

func (b *Batch) set(key, value []byte) error { return Set(b.Rows, key, value) }

func (b *Batch) delete(key []byte) error {
	copy(b.ReserveDeletion(len(key)), key)
	return b.Add()
}

// pairKey returns the disk key of a pair.
func (st *State) pairKey(bucket uint64, key []byte) []byte {
	return layout.PairKey(st.keyspace(), bucket, key)
}

// readPair returns a pair, unless it has expired. Unless needsValue is set, the value may be cut short.
func (st *State) readPair(b *Batch, at []byte, needsValue bool) (layout.Pair, error) {
	row, err := b.Pair(at, needsValue)
	if err != nil || row == nil {
		return layout.Pair{}, err
	}
	p, err := layout.SplitPair(row)
	return layout.SeenAt(p, st.timeOf(layout.BucketOf(at))), err
}

// borrowPairKey is pairKey for a caller that is done with the key before the next call.
func (st *State) borrowPairKey(bucket, hash uint64, key []byte) []byte {
	st.keys.pair = layout.AppendPairKey(st.keys.pair[:0], st.keyspace(), bucket, hash, key)
	return st.keys.pair
}

// rowStartBytes is enough of a pair's row to tell its version, its expiry, and which number it holds, if any.
const rowStartBytes = layout.VersionBytes + layout.ExpiryBytes + maxNumber + 1

// pairAfter returns a pair, even if it has expired. start is from PairStarts, with rowStartBytes.
// The value may be cut short, but with needsNumber only if it is too long for a number.
func (b *Batch) pairAfter(at, start []byte, needsNumber bool) (_ layout.Pair, err error) {
	row := start
	if start == nil {
		row, err = b.Pair(at, needsNumber)
	} else if written, found := b.Written(at); found {
		row = written
	}
	if err != nil || len(row) == 0 {
		return layout.Pair{}, err
	}
	return layout.SplitPair(row)
}
