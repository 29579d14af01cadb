package fsm

import (
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/fsm/internal/shardmem"
)

// ownRow returns one of the machine's own rows from the batch, the write buffer or Pebble; nil if
// there is none. It ignores ranges that the batch deletes.
func (d *Data) ownRow(b *rowBatch, key []byte) ([]byte, error) {
	if value, found, _ := d.ownRowInMemory(b, key); found {
		return value, nil
	}
	return pebblerow.Get(d.store.db, key)
}

// ownRowInMemory looks for a row in the batch and the write buffer. If neither has it, it returns the buffer's epoch.
func (d *Data) ownRowInMemory(b *rowBatch, key []byte) (value []byte, found bool, epoch shardmem.Epoch) {
	hash := rowtable.Hash(key)
	if value, found := b.find(hash, key); found {
		return value, true, epoch
	}
	return d.memory.Buffered(hash, key)
}

// ownRowReader is Data.ownRow for the many rows of one command. It keeps its iterator, which is much faster
// if they are in order.
type ownRowReader struct {
	d      *Data
	cursor *pebblerow.Cursor // nil until a row is not in memory
	epoch  shardmem.Epoch    // the write buffer's epoch before the cursor was opened
}

// get returns a row, which is valid until the next call.
func (r *ownRowReader) get(b *rowBatch, key []byte) (_ []byte, err error) {
	value, found, epoch := r.d.ownRowInMemory(b, key)
	if found {
		return value, nil
	}
	if r.cursor == nil || r.epoch != epoch { // an older iterator lacks the rows that have left the buffer
		r.close()
		if r.cursor, err = pebblerow.NewCursor(nil, r.d.store.db.NewIter); err != nil {
			return nil, err
		}
		r.epoch = epoch
	}
	return r.cursor.Seek(key)
}

func (r *ownRowReader) close() {
	if r.cursor != nil {
		r.cursor.Close()
	}
}
