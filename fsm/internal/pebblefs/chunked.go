package pebblefs

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableChunk is the size of the writes to a table. Pebble makes two unaligned writes for each block.
// Aligned chunks halve the kernel's time for flushes and compactions, because it can then use
// large folios; 1 MiB gains little more.
const tableChunk = 256 << 10

// flushCategory is how Pebble labels the files that a flush writes.
const flushCategory = "pebble-memtable-flush"

var tableChunks = sync.Pool{New: func() any { return new([tableChunk]byte) }}

// Admit is called before bytes are written to a table. They are essential if a flush writes them. An error
// fails the table.
type Admit func(bytes int, essential bool) error

// ErrNoRoom is how Admit refuses a write.
var ErrNoRoom = errors.New("too little free disk space")

// IsNoRoom reports whether a write has failed for lack of space.
func IsNoRoom(err error) bool { return errors.Is(err, ErrNoRoom) || errors.Is(err, syscall.ENOSPC) }

// Chunked writes tables in chunks. That is safe because Pebble reads a table only after it has synced and
// closed it.
func Chunked(fs vfs.FS, admit Admit) vfs.FS {
	return &chunkedFS{fs, admit} // a pointer, because Pebble compares file systems, and functions are not comparable
}

type chunkedFS struct {
	vfs.FS
	admit Admit
}

func (fs *chunkedFS) Unwrap() vfs.FS { return fs.FS }

func (fs *chunkedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &chunkedFile{File: f, admit: fs.admit, forFlush: category == flushCategory}, nil
}

// chunkedFile is a table that is being written, by one goroutine at a time.
type chunkedFile struct {
	vfs.File
	admit    Admit
	forFlush bool
	chunk    *[tableChunk]byte // bytes that are not written yet; nil if there are none
	used     int
	failed   error // the first error of a write or sync; see fail
}

func (f *chunkedFile) Write(b []byte) (written int, _ error) {
	for written < len(b) && f.failed == nil {
		if f.chunk == nil {
			f.chunk = tableChunks.Get().(*[tableChunk]byte)
		}
		n := copy(f.chunk[f.used:], b[written:])
		written += n
		f.used += n
		if f.used == tableChunk {
			f.flush()
		}
	}
	return written, f.failed
}

func (f *chunkedFile) flush() {
	if f.chunk != nil {
		err := f.admit(f.used, f.forFlush)
		if err == nil {
			_, err = f.File.Write(f.chunk[:f.used])
		}
		tableChunks.Put(f.chunk)
		f.chunk, f.used = nil, 0
		f.fail(err)
	}
}

// fail closes the file if err is not nil. Pebble never closes a file that it cannot sync, and an open
// file keeps its disk space even after it is removed.
func (f *chunkedFile) fail(err error) {
	if err != nil {
		f.failed = errors.Join(err, f.File.Close())
	}
}

// sync writes the pending chunk and calls how, unless the file has failed.
func (f *chunkedFile) sync(how func() error) error {
	f.flush()
	if f.failed == nil {
		f.fail(how())
	}
	return f.failed
}

func (f *chunkedFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *chunkedFile) SyncData() error { return f.sync(f.File.SyncData) }

// SyncTo only starts the write-back of earlier chunks, so it leaves the pending one alone. It never
// reports a full sync, which would have to include that chunk.
func (f *chunkedFile) SyncTo(length int64) (fullSync bool, err error) {
	if f.failed == nil {
		_, err = f.File.SyncTo(length)
	}
	return false, cmp.Or(f.failed, err)
}

func (f *chunkedFile) Close() error {
	f.flush()
	if f.failed != nil {
		return f.failed
	}
	return f.File.Close()
}
