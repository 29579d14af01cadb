package fsm

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/sharding"
)

// largeBatchLimit returns the memory for the batches of large moves.
func (c Config) largeBatchLimit() int64 { return min(c.WriteBufferBytes, 2*maxShareBytes) }

// shouldDrain reports whether rows should move soon.
func (d *Data) shouldDrain() bool { return d.memory.Size() > d.store.bufferShare()/8*moveAt }

// drainInBackground moves rows in the background. It moves the rows of one shard at a time unless another
// shard fills up meanwhile: shards fill at the same rate, and moving needs as much memory again.
func (d *Data) drainInBackground() {
	if !d.buffer.soon.CompareAndSwap(false, true) {
		return
	}
	d.store.background.Go(func() {
		err := d.drainInTurn() // an error means that the store is closed or has stopped
		d.buffer.soon.Store(false)
		if err == nil && d.shouldDrain() { // its leader may be holding back the write that would start the next move
			d.drainInBackground()
		}
	})
}

func (d *Data) drainInTurn() error {
	s := d.store
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	for d.shouldDrain() && !d.bufferIsTight(s.bufferShare()) {
		select {
		case s.buffers.draining <- struct{}{}:
			err := d.drainIfDue()
			<-s.buffers.draining
			return err
		case <-d.buffer.hurry:
		}
	}
	return d.drainIfDue()
}

// drainIfDue is drain, unless the rows have moved meanwhile.
func (d *Data) drainIfDue() error {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	if !d.shouldDrain() {
		return nil
	}
	return d.drainLocked()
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
	d.store.buffers.waiters.Add(1)
	defer d.store.buffers.waiters.Add(-1)
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	return d.drainLocked()
}

// drainLocked is drain for a caller that holds pebbleMu.
func (d *Data) drainLocked() error {
	if err := context.Cause(d.store.failed); err != nil {
		return err // the rows of the failed move are still in the buffer
	}
	t := d.memory.BeginMove()
	if t == nil {
		return nil
	}
	if err := d.move(t); err != nil {
		d.store.fatal(fmt.Errorf("moving the buffered rows of shard %d to Pebble: %w", d.shard, err))
		return context.Cause(d.store.failed)
	}
	d.memory.EndMove()
	d.store.buffers.moves.Add(1)
	return nil
}

func (d *Data) move(t *rowtable.Table) error {
	s := d.store
	s.reads.AwaitOld()
	large := t.PebbleSize() >= largeBatchBytes
	var weight int64
	if large {
		// One batch is built while Pebble flushes another. Otherwise, a node could not use more than four cores for writes.
		weight = min(max(int64(t.Size()), s.cfg.largeBatchLimit()/2), s.cfg.largeBatchLimit())
		if err := s.buffers.largeBatches.Acquire(s.failed, weight); err != nil {
			return err
		}
	}
	began := time.Now()
	b := s.db.NewBatchWithSize(t.Size())
	deleted, err := d.writeIndexed(t, b)
	if err != nil {
		return err // the store fails, which ends all waits for largeBatches
	}
	s.garbage.noteDeleted(deleted)
	s.cfg.Budget.Charge(background.Flush, time.Since(began))
	if large {
		s.buffers.largeMove <- struct{}{}
		defer s.endLargeMove(weight)
		s.blocks.Lend()
	}
	failpoint.Point("fsm.drain.before")
	if err := s.commitTo(b); err != nil {
		return err
	}
	failpoint.Point("fsm.drain.after")
	return b.Close()
}

// endLargeMove lets the next large move commit once Pebble has flushed this one. Pebble keeps a large
// batch as it is until then, and takes its size from the block cache.
func (s *Store) endLargeMove(weight int64) {
	var flushed <-chan struct{}
	if s.failed.Err() == nil {
		var err error
		if flushed, err = s.db.AsyncFlush(); err != nil {
			s.fatal(fmt.Errorf("flushing: %w", err))
		}
	}
	s.background.Go(func() {
		select {
		case <-flushed:
		case <-s.failed.Done():
		}
		s.blocks.Reclaim()
		<-s.buffers.largeMove
		s.buffers.largeBatches.Release(weight)
		s.freeFlushedBatch()
	})
}

// freeFlushedBatch lets the garbage collector have a large batch that was flushed, and the memtables around it. The
// array behind Pebble's queue of memtables points to them until the queue grows, which another flush makes it do.
func (s *Store) freeFlushedBatch() {
	all := s.cfg.largeBatchLimit()
	if !s.buffers.largeBatches.TryAcquire(all) { // the next large move has begun, and has the same effect
		return
	}
	s.buffers.largeBatches.Release(all)
	s.startFlush()
}

// drain moves the buffered rows of all shards to Pebble.
func (r *registry) drain() error {
	for _, d := range r.machinesOfData() {
		if err := d.drain(); err != nil {
			return err
		}
	}
	return nil
}

// drainShard moves the buffered rows of one shard to Pebble.
func (r *registry) drainShard(shard sharding.Shard) error {
	if d := r.opened(shard); d != nil {
		return d.drain()
	}
	return nil
}
