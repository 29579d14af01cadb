package fsm

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/blockcache"
	"github.com/manykv/manykv/fsm/internal/diskroom"
)

// engine is Pebble with its configuration and its files, which all parts of a store use. It refers to none of them.
// Its fields don't change once Open has opened Pebble.
type engine struct {
	lifecycle
	cfg Config

	db            *pebble.DB
	pebbleOptions *pebble.Options       // also for reading tables without db
	tableOptions  sstable.WriterOptions // options for the tables that Pebble ingests
	blocks        *blockcache.Cache     // bufferLimits.largeMove guards its spare room
	room          *diskroom.Room
	// fs reports slow operations of the file system. Pebble could do so itself, but leaks a
	// goroutine if its Open fails.
	fs vfs.FS
}

// commitTo writes a batch to Pebble, not durably.
func (e *engine) commitTo(b *pebble.Batch) error {
	size := int64(b.Len())
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	e.room.Flushes.NoteCommitted(size)
	return context.Cause(e.failed) // the commit may have failed without an error: see pebbleLog
}

// startFlush starts a flush of the memtables, unless the store is closed.
func (e *engine) startFlush() {
	if e.acquire() == nil {
		defer e.release()
		_, _ = e.db.AsyncFlush() // a failure reaches backgroundError
	}
}

// unflushedBytes returns about how much a flush of the memtables would write.
func (e *engine) unflushedBytes(m *pebble.Metrics) int64 {
	return min(int64(m.MemTable.Size), e.room.Flushes.Pending()) // even an empty memtable has its size
}

// estimate returns about how many bytes the tables have between two keys.
func (e *engine) estimate(start, end []byte) int64 {
	bytes, _ := e.db.EstimateDiskUsage(start, end) // the task itself meets and reports any error
	return int64(bytes)
}
