package pebblefs

import (
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pacer paces flushes and compactions.
type Pacer struct {
	// Spend is called after each of their steps, with the time at which it began.
	Spend func(began time.Time, forFlush bool)
	// ShortQueue reports whether each writer and sequential reader should keep only one chunk in the disk's queue. A sync of the
	// journal then finds little ahead of it, however slow the volume is.
	ShortQueue func() bool
}

// Paced reports the writes to tables to a Pacer. While the queue should be short, it also reports the reads of compactions,
// because one that drops a deleted bucket writes nothing. It belongs below Chunked.
func Paced(fs vfs.FS, pacer Pacer) vfs.FS { return &pacedFS{FS: fs, pacer: pacer} }

type pacedFS struct {
	vfs.FS
	pacer       Pacer
	readResumed atomic.Pointer[time.Time] // when a compaction last continued after a read
}

func (fs *pacedFS) Unwrap() vfs.FS { return fs.FS }

func (fs *pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &pacedWriter{File: f, fs: fs, forFlush: category == flushCategory, resumed: time.Now()}, nil
}

func (fs *pacedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if !slices.Contains(options, vfs.SequentialReadsOption) || !fs.pacer.ShortQueue() {
		return fs.FS.Open(name, options...)
	}
	f, err := fs.FS.Open(name, vfs.RandomReadsOption) // the kernel would read ahead in all tables of a compaction at once
	if err != nil || !calledByCompaction() {
		return f, err
	}
	return &pacedReader{File: f, fs: fs}, nil
}

// calledByCompaction reports whether a compaction is opening the table. Pebble passes the same arguments for a long
// scan, and either may begin at any offset, so only the call stack tells them apart.
func calledByCompaction() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if found := strings.HasSuffix(frame.Function, ".SetupForCompaction"); found || !more {
			return found
		}
	}
}

// pacedWriter is a table that is being written, by one goroutine at a time.
type pacedWriter struct {
	vfs.File
	fs       *pacedFS
	forFlush bool
	written  int64
	resumed  time.Time
}

func (f *pacedWriter) Write(b []byte) (int, error) {
	began := f.resumed
	if read := f.fs.readResumed.Load(); !f.forFlush && read != nil && read.After(began) { // its pause was no work
		began = *read
	}
	n, err := f.File.Write(b)
	f.written += int64(n)
	if err == nil && n == tableChunk && f.fs.pacer.ShortQueue() { // a full sync follows the last, shorter chunk
		_, err = f.SyncTo(f.written)
	}
	if err == nil {
		f.fs.pacer.Spend(began, f.forFlush)
		f.resumed = time.Now()
	}
	return n, err
}

// pacedReader is a table that a compaction reads.
type pacedReader struct {
	vfs.File
	fs *pacedFS
}

func (f *pacedReader) ReadAt(b []byte, offset int64) (int, error) {
	began := time.Now()
	n, err := f.File.ReadAt(b, offset)
	f.fs.pacer.Spend(began, false)
	f.fs.readResumed.Store(new(time.Now()))
	return n, err
}
