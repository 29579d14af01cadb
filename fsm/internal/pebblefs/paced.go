package pebblefs

import (
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pacer paces the writers of tables.
type Pacer struct {
	// Spend is called after each write, with the time at which the writer began to prepare it.
	Spend func(began time.Time, forFlush bool)
	// ShortQueue reports whether each write should wait until the previous one has reached the disk. A sync of the
	// journal then finds little ahead of it, however slow the volume is.
	ShortQueue func() bool
}

// Paced reports the writes to tables to a Pacer. It belongs below Chunked.
func Paced(fs vfs.FS, pacer Pacer) vfs.FS { return &pacedFS{fs, pacer} }

type pacedFS struct {
	vfs.FS
	pacer Pacer
}

func (fs *pacedFS) Unwrap() vfs.FS { return fs.FS }

func (fs *pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &pacedFile{File: f, pacer: fs.pacer, forFlush: category == flushCategory, resumed: time.Now()}, nil
}

// pacedFile is a table that is being written, by one goroutine at a time.
type pacedFile struct {
	vfs.File
	pacer    Pacer
	forFlush bool
	written  int64
	resumed  time.Time
}

func (f *pacedFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.written += int64(n)
	if err == nil && n == tableChunk && f.pacer.ShortQueue() { // a full sync follows the last, shorter chunk
		_, err = f.SyncTo(f.written)
	}
	if err == nil {
		f.pacer.Spend(f.resumed, f.forFlush)
		f.resumed = time.Now()
	}
	return n, err
}
