package fsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/sharding"
)

// rows is a scan of a machine's state, in the order of a stream, from one state of the store:
// Pebble's rows, overlaid with a copy of those in the write buffer. First come the machine's own rows,
// then, for a data shard, those of its slots in its keyspace. Moving the buffer to Pebble instead would cost more than
// reading the shard does, and readers of single keys would then find the rows only in Pebble, which
// takes many times as long.
//
// It uses an iterator instead of a Pebble snapshot, because an excise, which Restore and Drop use,
// removes the rows from snapshots but not from iterators.
type rows struct {
	store  *Store
	shard  sharding.Shard
	record layout.Record // the record of that state
	area   layout.Area   // the area of that state; only for data shards

	part      pebble.KeyRange  // the rows that are being read: the machine's own, or its keyspace
	below     *pebble.Iterator // Pebble's rows
	above     *rowtable.Table  // the copy of the write buffer; nil if that was empty
	sorted    rowtable.Sorted  // the rows of the copy
	next, end int              // the range of sorted that is in part and not before the current row
	top       rowtable.Row     // the current row if it is from the copy, otherwise nil
}

// scan begins a scan. The caller has acquired the store.
func (m *machine) scan() (*rows, error) {
	r, err := m.openScan()
	if err != nil {
		return nil, err
	}
	return beginScan(r)
}

// openScan is the first half of scan: it fixes the state.
func (m *machine) openScan() (*rows, error) {
	if err := m.Damage(); err != nil {
		return nil, err
	}
	r := &rows{store: m.store, shard: m.shard}
	if err := r.open(); err != nil {
		return nil, fmt.Errorf("fsm: reading shard %d: %w", m.shard, err)
	}
	return r, nil
}

// beginScan is the second half of scan. It closes r if it fails.
func beginScan(r *rows) (*rows, error) {
	if err := r.begin(); err != nil {
		return nil, fmt.Errorf("fsm: reading shard %d: %w", r.shard, errors.Join(err, r.close()))
	}
	return r, nil
}

// open fixes the state that is read.
func (r *rows) open() error {
	d := r.store.opened(r.shard)
	if d == nil {
		var err error
		r.below, err = r.store.db.NewIter(nil)
		return err
	}
	if err := d.awaitRows(r.store.done); err != nil {
		return err
	}
	copied, err := r.openBoth(d)
	if copied || err != nil {
		return err
	}
	if err := d.drain(); err != nil {
		return err
	}
	return r.openBelow(d)
}

func (r *rows) openBelow(d *Data) error {
	it, a, err := d.iterate(nil)
	if err == nil {
		r.below, r.area = it, *a
	}
	return err
}

// openBoth copies the write buffer and opens the iterator below it, unless copies already use too
// much memory.
func (r *rows) openBoth(d *Data) (copied bool, err error) {
	d.buffer.pebbleMu.Lock() // so that no rows are moving
	defer d.buffer.pebbleMu.Unlock()
	if err := context.Cause(r.store.failed); err != nil {
		return false, err // a move has not ended
	}
	err = d.memory.WithBuffer(func(buffered *rowtable.Table) error {
		if buffered != nil {
			if !r.store.buffers.reserveCopy(buffered.Size()) {
				return nil
			}
			r.above = rowtable.Copy(buffered)
		}
		if err := r.openBelow(d); err != nil {
			r.release()
			return err
		}
		copied = true
		return nil
	})
	return copied, err
}

// release returns the memory of the copy.
func (r *rows) release() {
	if r.above == nil {
		return
	}
	r.store.buffers.releaseCopy(r.above.Size())
	r.above.Release()
	r.above = nil
	r.sorted = rowtable.Sorted{}
	r.end = 0
	r.top = nil
}

func (r *rows) close() error {
	r.release()
	return r.below.Close()
}

// begin moves to the first row, which is the record, and decodes it. A machine that has applied
// nothing has no rows.
func (r *rows) begin() error {
	if r.above != nil {
		r.sorted = r.above.Sort()
	}
	r.enter(ownRows(r.shard), "")
	if !r.valid() {
		return r.below.Error()
	}
	value, err := r.value()
	if err != nil {
		return err
	}
	r.record, err = firstRecord(r.key(), value)
	r.area.Owned = r.record.Slots()
	return err
}

// enter moves to the first row in a part of the state whose key, without the prefix, is at least key.
func (r *rows) enter(part pebble.KeyRange, key string) {
	r.part = part
	r.below.SetBounds(part.Start, part.End)
	// The copy is sorted without regard to prefixes: all its rows are this machine's, and its own ones come first.
	r.next, r.end = max(r.sorted.Before(part.Start[layout.ShardBytes:]), r.sorted.Before([]byte(key))), r.sorted.Len()
	if len(part.End) > layout.ShardBytes {
		r.end = r.sorted.Before(part.End[layout.ShardBytes:])
	}
	r.below.SeekGE(append(part.Start[:layout.ShardBytes:layout.ShardBytes], key...))
	r.findNextRow()
}

// findNextRow determines the current row: the smaller of the next ones. A row from above hides one with
// the same key below.
func (r *rows) findNextRow() {
	for r.top = nil; r.next < r.end; r.next++ {
		row := r.sorted.Row(r.next)
		if r.below.Valid() {
			c := bytes.Compare(row.Key(), r.below.Key())
			if c > 0 {
				return
			}
			if c == 0 {
				r.below.Next()
			}
		} else if r.below.Error() != nil {
			return // and end here
		}
		if !row.Deleted() {
			r.top = row
			return
		}
	}
}

// valid reports whether there is a current row. If not, the scan has ended or below has an error.
func (r *rows) valid() bool { return r.top != nil || r.below.Valid() }

// advance moves to the next row.
func (r *rows) advance() {
	r.step()
	r.skip()
}

func (r *rows) step() {
	if r.top != nil {
		r.next++
	} else {
		r.below.Next()
	}
	r.findNextRow()
}

// seekPair moves to the first pair whose key, without the keyspace, is at least key.
func (r *rows) seekPair(key string) {
	if r.record != (layout.Record{}) { // otherwise the machine has no rows
		r.enter(keyspaceRows(r.area.Keyspace), key)
		r.skip()
	}
}

// seekAfter moves to the first row whose key, without its shard or keyspace, is greater than key.
func (r *rows) seekAfter(key string) {
	part := ownRows(r.shard)
	if r.shard != sharding.Meta && key >= layout.FirstExpiry {
		part = keyspaceRows(r.area.Keyspace)
	}
	r.enter(part, key+"\x00")
	r.skip()
}

// skip moves on to a row of the machine's state if the current one is not: because it is only for
// this store, or belongs to another shard of the keyspace.
func (r *rows) skip() {
	for r.shard != sharding.Meta {
		if !r.valid() {
			keyspace := keyspaceRows(r.area.Keyspace)
			if r.below.Error() != nil || bytes.Equal(r.part.Start, keyspace.Start) {
				return
			}
			r.enter(keyspace, "")
			continue
		}
		key := r.key()
		switch next, owned := r.area.Find(key); {
		case owned:
			return
		case next != nil:
			r.enter(r.part, string(next))
		default:
			r.step()
		}
	}
}

// key returns the current row's key, without its shard or keyspace. It is valid until the scan continues.
func (r *rows) key() []byte {
	if r.top != nil {
		return r.top.Key()[layout.ShardBytes:]
	}
	return r.below.Key()[layout.ShardBytes:]
}

func (r *rows) value() ([]byte, error) {
	if r.top != nil {
		return r.top.Value(), nil
	}
	return r.below.ValueAndErr()
}

// unread returns about how many bytes of tables follow the current row.
func (r *rows) unread() int64 {
	if !r.below.Valid() {
		return 0
	}
	return r.store.estimate(r.below.Key(), r.part.End)
}
