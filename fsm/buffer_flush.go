package fsm

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/manykv/manykv/internal/coalesce"
	"github.com/manykv/manykv/sharding"
)

// allShards asks a flush for the write buffers of all shards.
const allShards sharding.Shard = math.MaxUint32

// flusher makes applied entries durable.
type flusher struct {
	*engine
	registry *registry
	buffers  *bufferLimits

	flushes coalesce.Group[struct{}, sharding.Shard, struct{}] // lets callers share a flush
}

// Flush makes everything applied before the call durable. One flush serves all shards, and all
// callers that arrive before it begins. On a full disk it waits for room.
func (f *flusher) Flush() error { return f.FlushShard(allShards) }

// FlushShard is Flush without the write buffers of other shards. When all shards flush at about the same
// time, each buffer then moves only once, and adds only one layer of tables.
func (f *flusher) FlushShard(shard sharding.Shard) error {
	if err := f.acquire(); err != nil {
		return err
	}
	defer f.release()
	return f.sharedFlush(shard)
}

// sharedFlush needs the gate. A caller that finds a flush running waits for the next one, because
// the running one may have begun before the caller's rows were applied.
func (f *flusher) sharedFlush(shard sharding.Shard) error {
	_, err := f.flushes.Do(context.Background(), struct{}{}, shard, 0) // ends when flushShards does
	return err
}

// flushShards is flush with the write buffers of some shards.
func (f *flusher) flushShards(shards []sharding.Shard) error {
	if slices.Contains(shards, allShards) {
		return f.flush()
	}
	for _, shard := range shards {
		if err := f.registry.drainShard(shard); err != nil {
			return err
		}
	}
	return f.flushMemTables()
}

// flush needs the gate. It does not use Pebble's own Flush, which retries forever and never returns
// if the disk fails.
func (f *flusher) flush() error {
	if err := f.registry.drain(); err != nil {
		return err
	}
	return f.flushMemTables()
}

// flushMemTables is flush without the write buffers.
func (f *flusher) flushMemTables() error {
	f.buffers.waiters.Add(1)
	defer f.buffers.waiters.Add(-1)
	committed := f.room.Flushes.Committed()
	flushed, err := f.db.AsyncFlush()
	if err != nil {
		return fmt.Errorf("fsm: flushing: %w", err)
	}
	select {
	case <-flushed:
		f.room.Flushes.NoteFlushed(committed)
		return nil
	case <-f.failed.Done():
		return context.Cause(f.failed)
	}
}
