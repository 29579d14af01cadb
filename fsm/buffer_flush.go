package fsm

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/sharding"
)

// flushTimeout is how long flushes may lack room before the store fails. Until one succeeds, Pebble
// can neither drop a shard nor run a step that overlaps a memtable. A restart discards the
// memtables, so it can free space that the running process cannot.
const flushTimeout = 2 * time.Minute

// allShards asks a flush for the write buffers of all shards.
const allShards sharding.Shard = math.MaxUint32

// flushLackedRoom lets Pebble retry a flush: its rows are still in the memtables and in the
// journal. The store fails instead if the wait would block its Open or a shutdown.
func (s *Store) flushLackedRoom(err error) {
	switch {
	case !s.ready.Load(), s.done.Err() != nil, s.cfg.Stopping():
		s.fatal(fmt.Errorf("flushing: %w", err))
	case s.room.Flushes.LackedRoomFor(flushTimeout):
		s.fatal(fmt.Errorf("a flush has waited more than %v for disk space: %w", flushTimeout, err))
	default:
		s.background.Go(func() { // the caller holds Pebble's lock
			if s.acquire() == nil {
				defer s.release()
				_ = s.views.endAll() // they keep old tables, and their readers can start again
			}
		})
	}
}

// Flush makes everything applied before the call durable. One flush serves all shards, and all
// callers that arrive before it begins. On a full disk it waits for room.
func (s *Store) Flush() error { return s.FlushShard(allShards) }

// FlushShard is Flush without the write buffers of other shards. When all shards flush at about the same
// time, each buffer then moves only once, and adds only one layer of tables.
func (s *Store) FlushShard(shard sharding.Shard) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	return s.sharedFlush(shard)
}

// sharedFlush needs the gate. A caller that finds a flush running waits for the next one, because
// the running one may have begun before the caller's rows were applied.
func (s *Store) sharedFlush(shard sharding.Shard) error {
	_, err := s.flushes.Do(context.Background(), struct{}{}, shard, 0) // ends when flushShards does
	return err
}

// flushShards is flush with the write buffers of some shards.
func (s *Store) flushShards(shards []sharding.Shard) error {
	if slices.Contains(shards, allShards) {
		return s.flush()
	}
	for _, shard := range shards {
		if err := s.drainShard(shard); err != nil {
			return err
		}
	}
	return s.flushMemTables()
}

// flush needs the gate. It does not use Pebble's own Flush, which retries forever and never returns
// if the disk fails.
func (s *Store) flush() error {
	if err := s.drain(); err != nil {
		return err
	}
	return s.flushMemTables()
}

// flushMemTables is flush without the write buffers.
func (s *Store) flushMemTables() error {
	s.buffers.waiters.Add(1)
	defer s.buffers.waiters.Add(-1)
	committed := s.room.Flushes.Committed()
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return fmt.Errorf("fsm: flushing: %w", err)
	}
	select {
	case <-flushed:
		s.room.Flushes.NoteFlushed(committed)
		return nil
	case <-s.failed.Done():
		return context.Cause(s.failed)
	}
}

// startFlush starts a flush of the memtables, unless the store is closed.
func (s *Store) startFlush() {
	if s.acquire() == nil {
		defer s.release()
		_, _ = s.db.AsyncFlush() // a failure reaches backgroundError
	}
}

// commitTo writes a batch to Pebble, not durably.
func (s *Store) commitTo(b *pebble.Batch) error {
	size := int64(b.Len())
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	s.room.Flushes.NoteCommitted(size)
	return context.Cause(s.failed) // the commit may have failed without an error: see pebbleLog
}
