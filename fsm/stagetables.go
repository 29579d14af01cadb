package fsm

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/sharding"
)

// tables writes rows into tables in a directory.
type tables struct {
	fs      vfs.FS
	dir     string
	options sstable.WriterOptions
	most    int // maximum size of a table in bytes, unless a single row is larger

	space sharding.Shard // prefix of the rows from the first expiry on; 0 if it is that of the others

	key   []byte // the prefix, followed by the current key
	table *sstable.Writer
	bytes int      // in table
	paths []string // of all tables

	written atomic.Int64 // the size of the finished tables; any goroutine may read it
}

func (t *tables) add(key, value []byte) error {
	size := shardBytes + len(key) + len(value)
	if t.space != 0 && string(key) >= firstExpiry {
		if err := t.finish(); err != nil { // so that no table has the rows of shards in between
			return err
		}
		binary.BigEndian.PutUint32(t.key, uint32(t.space))
		t.space = 0
	}
	if t.table != nil && t.bytes+size > t.most {
		if err := t.finish(); err != nil {
			return err
		}
	}
	if t.table == nil {
		if err := t.fs.MkdirAll(t.dir, 0o755); err != nil {
			return err
		}
		path := t.fs.PathJoin(t.dir, fmt.Sprintf("%06d.sst", len(t.paths)))
		f, err := t.fs.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		t.paths = append(t.paths, path)
		f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncEvery})
		t.table = sstable.NewWriter(objstorageprovider.NewFileWritable(f), t.options)
	}
	t.bytes += size
	t.key = append(t.key[:shardBytes], key...)
	return t.table.Set(t.key, value)
}

// finish completes the current table, if any. Its data is then on disk, but its name may not be:
// Pebble durably gives it another name.
func (t *tables) finish() error {
	if t.table == nil {
		return nil
	}
	err := t.table.Close() // Close syncs the file
	if meta, err := t.table.Metadata(); err == nil {
		t.written.Add(int64(meta.Size))
	}
	t.table, t.bytes = nil, 0
	return err
}

// abort closes the current table. It is no longer needed, so errors do not matter.
func (t *tables) abort() {
	if t.table != nil {
		_ = t.table.Close()
		t.table = nil
	}
}
