package sstwriter

import (
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// syncEvery is after how many bytes the data of a table is written to disk. Writing all of it
// at once would delay the journal's next sync.
const syncEvery = 512 << 10

// Writer writes tables into a directory, which it creates. Only Written is safe for concurrent use.
type Writer struct {
	FS       vfs.FS
	Dir      string
	Options  sstable.WriterOptions
	MaxBytes int // maximum size of a table's rows, unless a single row is larger

	Paths []string // the tables so far, in order; the caller may remove some

	table   *sstable.Writer // the current table; nil between two
	bytes   int             // size of its rows
	created int             // number of tables, which names the next one
	written atomic.Int64
}

// Written returns the size of the finished tables.
func (w *Writer) Written() int64 { return w.written.Load() }

// Pending returns the size of the rows in the current table.
func (w *Writer) Pending() int { return w.bytes }

func (w *Writer) path(table int) string { return w.FS.PathJoin(w.Dir, fmt.Sprintf("%06d.sst", table)) }

// Rewind continues after the first tables in the directory, which an earlier Writer may have finished.
func (w *Writer) Rewind(tables int) error {
	w.Abort()
	w.Paths = nil
	w.created = tables
	w.bytes = 0
	var written int64
	for i := range tables {
		info, err := w.FS.Stat(w.path(i))
		if err != nil {
			return err
		}
		w.Paths, written = append(w.Paths, w.path(i)), written+info.Size()
	}
	w.written.Store(written)
	return nil
}

// Add writes a row. Within a table, keys must ascend.
func (w *Writer) Add(key, value []byte) error {
	size := len(key) + len(value)
	if w.table != nil && w.bytes+size > w.MaxBytes {
		if err := w.Finish(); err != nil {
			return err
		}
	}
	if w.table == nil {
		if err := w.FS.MkdirAll(w.Dir, 0o755); err != nil {
			return err
		}
		path := w.path(w.created)
		f, err := w.FS.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		w.Paths = append(w.Paths, path)
		w.created++
		f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncEvery})
		w.table = sstable.NewWriter(objstorageprovider.NewFileWritable(f), w.Options)
	}
	w.bytes += size
	return w.table.Set(key, value)
}

// Finish completes the current table, if any. Its data is then on disk, but its name may not be:
// Pebble durably gives it another name.
func (w *Writer) Finish() error {
	if w.table == nil {
		return nil
	}
	err := w.table.Close() // Close syncs the file
	if meta, err := w.table.Metadata(); err == nil {
		w.written.Add(int64(meta.Size))
	}
	w.table, w.bytes = nil, 0
	return err
}

// Abort closes the current table. It is no longer needed, so errors do not matter.
func (w *Writer) Abort() {
	if w.table != nil {
		_ = w.table.Close()
		w.table = nil
	}
}
