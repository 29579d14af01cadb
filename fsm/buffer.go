package fsm

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/jepsen/failpoint"
	"github.com/manykv/manykv/sharding"
)

// Finding a row's place in Pebble's memtable, among the rows of all shards, takes about 2 µs;
// flushing and compacting the row adds half as much. Together that is a third of a node's time
// under set-many. So applied rows are first collected in their shard's write buffer, a hash table
// in which a row that is written again reuses its place.
//
// The rows move to Pebble sorted, and all of them in one batch with the record, so a crash leaves a
// position that the shard has had, as it would without a buffer. They move in the background when
// there are many, while new ones arrive; before a Flush; and before anything that reads only
// Pebble: lists, restores, sweeps and large values. Reads of pairs by key, also those of commands,
// check the buffer first. Readers of a whole shard (rows) copy the buffer.
//
// mu makes the buffer and Pebble one consistent state: an iterator that is opened under mu has
// everything that is older than the buffer. While rows move, they are in moving and possibly also
// in Pebble, which makes no difference to readers. Every change of rows, here or in Pebble, is
// announced under mu first (Data.changing).

// DefaultWriteBufferBytes is the default total size of a node's write buffers: room for about
// 120,000 pairs of 256 bytes.
const DefaultWriteBufferBytes = 48 << 20

const (
	// mostBatchBytes is the maximum size, as a Pebble batch, of one shard's buffer. Three such
	// batches fit into a memtable; a batch of half a memtable or more would make Pebble flush.
	mostBatchBytes = memTableBytes / 3
	// moveAt is how full, in eighths, a shard's buffer is when its rows start to move.
	moveAt = 7
)

// writeBuffer is the write buffer of one shard.
type writeBuffer struct {
	turn sync.Mutex // held while rows are moved, and while pairs or indexes are written to Pebble; taken before mu

	mu     sync.RWMutex // guards the fields below
	rows   *rowTable    // changed by the apply goroutine; nil if there are none
	moving *rowTable    // on their way to Pebble and no longer changed; nil if there are none

	soon atomic.Bool // a background move is about to start or in progress
}

// tables returns the existing tables, newest first. The caller holds mu.
func (w *writeBuffer) tables() []*rowTable {
	all := [...]*rowTable{w.rows, w.moving}
	switch {
	case w.rows == nil && w.moving == nil:
		return nil
	case w.rows == nil:
		return all[1:]
	case w.moving == nil:
		return all[:1]
	default:
		return all[:]
	}
}

// size returns the size of the rows that are not being moved.
func (w *writeBuffer) size() size {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.rows == nil {
		return size{}
	}
	return w.rows.size()
}

// find returns a copy of a row's value, which is nil if the row is to be deleted.
func (w *writeBuffer) find(hash uint32, key []byte) (value []byte, found bool) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, t := range w.tables() {
		switch _, r := t.find(hash, key); {
		case r == nil:
		case r.state() == rowDeleted:
			return nil, true
		default:
			return slices.Clone(r.value()), true
		}
	}
	return nil, false
}

// add writes rows into the buffer.
func (w *writeBuffer) add(rows []batchRow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rows == nil {
		w.rows = rowTables.Get().(*rowTable)
	}
	w.rows.putAll(rows)
}

// buffered returns the memory that the buffers of all shards use.
func (s *Store) buffered() (bytes uint64) {
	for _, d := range s.machinesOfData() {
		d.buffer.mu.RLock()
		for _, t := range d.buffer.tables() {
			bytes += uint64(t.size().memory)
		}
		d.buffer.mu.RUnlock()
	}
	return bytes
}

func (s *Store) machinesOfData() []*Data {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.data))
}

// bufferShare returns how large the buffer of one shard may be: an equal share of the total.
func (s *Store) bufferShare() size {
	return size{memory: int(s.cfg.WriteBufferBytes / max(1, s.machines.Load())), batch: mostBatchBytes}
}

// eventShare returns how many bytes of events one shard may keep.
func (s *Store) eventShare() int {
	return int(max(s.cfg.EventBytes/max(1, s.machines.Load()), 2*eventChunk))
}

// put writes a batch to where readers look for it: the buffer or, if the batch cannot be buffered,
// Pebble, after the buffered rows.
func (d *Data) put(b *rowBatch) error {
	defer b.forgetRows()
	if d.store.cfg.ReadOnly {
		return pebble.ErrReadOnly
	}
	share := d.store.bufferShare()
	buffered := b.bufferable(share)
	// Make room before changing begins, because the value cache cannot be used until it ends.
	if !buffered || !d.buffer.size().plus(sizeOf(b.rows)).fits(share) {
		if err := d.drain(); err != nil {
			return err
		}
	}
	d.changing()
	if err := d.cacheBatch(b, buffered); err != nil {
		return err
	}
	if !buffered {
		err := d.commitIndexed(b)
		if err == nil {
			d.events.add(b, d.rec.Index, d.store.eventShare())
		}
		return err
	}
	d.buffer.add(b.rows)
	d.events.add(b, d.rec.Index, d.store.eventShare())
	if d.shouldDrain() {
		d.drainInBackground()
	}
	return nil
}

// shouldDrain reports whether rows should move soon.
func (d *Data) shouldDrain() bool {
	share := d.store.bufferShare()
	return !d.buffer.size().fits(size{share.memory / 8 * moveAt, share.batch / 8 * moveAt})
}

// drainInBackground moves rows in the background. It moves the rows of one shard at a time unless another
// shard fills up meanwhile: shards fill at the same rate, and moving needs as much memory again.
func (d *Data) drainInBackground() {
	if !d.buffer.soon.CompareAndSwap(false, true) {
		return
	}
	d.store.background.Go(func() {
		defer d.buffer.soon.Store(false)
		if d.store.acquire() != nil { // Close has moved them, or the store has failed
			return
		}
		defer d.store.release()
		d.store.drainingSoon.Lock()
		defer d.store.drainingSoon.Unlock()
		if d.shouldDrain() { // not moved meanwhile
			_ = d.drain() // an error has already stopped the store
		}
	})
}

// Drain empties the write buffer, while entries can still be applied. It makes nothing durable.
func (d *Data) Drain() error {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	return d.drain()
}

// drain moves everything that was applied before the call from the buffer to Pebble. A failure
// stops the store, because the applied rows would never become durable.
func (d *Data) drain() error {
	d.buffer.turn.Lock()
	defer d.buffer.turn.Unlock()
	return d.drainInTurn()
}

// drainInTurn is drain for a caller that holds turn.
func (d *Data) drainInTurn() error {
	w := &d.buffer
	if err := context.Cause(d.store.failed); err != nil {
		return err // the rows of the failed move are still in moving
	}
	w.mu.Lock()
	t := w.rows
	w.rows, w.moving = nil, t
	w.mu.Unlock()
	if t == nil {
		return nil
	}
	if err := d.move(t); err != nil {
		d.store.fatal(fmt.Errorf("moving the buffered rows of shard %d to Pebble: %w", d.shard, err))
		return context.Cause(d.store.failed)
	}
	w.mu.Lock()
	w.moving = nil
	w.mu.Unlock()
	d.store.moves.Add(1)
	t.reset()
	rowTables.Put(t)
	return nil
}

func (d *Data) move(t *rowTable) error {
	b := d.store.db.NewBatchWithSize(t.size().memory)
	if err := d.writeIndexed(t, b); err != nil {
		return err
	}
	failpoint.Point("fsm.drain.before")
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	failpoint.Point("fsm.drain.after")
	if err := context.Cause(d.store.failed); err != nil {
		return err // the commit may have failed without an error: see pebbleLog
	}
	return b.Close()
}

// drain moves the buffered rows of all shards to Pebble.
func (s *Store) drain() error {
	for _, d := range s.machinesOfData() {
		if err := d.drain(); err != nil {
			return err
		}
	}
	return nil
}

// drainShard moves the buffered rows of one shard to Pebble.
func (s *Store) drainShard(shard sharding.Shard) error {
	if d := s.opened(shard); d != nil {
		return d.drain()
	}
	return nil
}
