package fsm

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// diskWait is the duration above which reading a block has waited for the disk. The page cache takes a
// tenth of it, and a fast SSD a little more.
const diskWait = 60 * time.Microsecond

// diskActivity connects reads of pairs with the files that Pebble reads.
type diskActivity struct {
	waits        atomic.Uint64 // reads that have waited for the disk
	readingAhead atomic.Int64  // calls of Store.prefetch in progress
	largeBlock   largeBlock
}

// timedFS maintains a diskActivity.
type timedFS struct {
	vfs.FS
	disk *diskActivity
}

func (fs timedFS) Unwrap() vfs.FS { return fs.FS }

func (fs timedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return &timedFile{f, fs.disk}, nil
}

type timedFile struct {
	vfs.File
	disk *diskActivity
}

func (f *timedFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.largeBlock.note(len(b))
	if f.disk.readingAhead.Load() > 0 {
		// A goroutine that blocks in a read keeps its processor for about 0.1 ms, so a hundred reads
		// would take 5 ms just to begin. This starts the read without blocking, and lets the others start theirs.
		_ = f.Prefetch(offset, int64(len(b))) // only a hint
		runtime.Gosched()
	}
	began := time.Now()
	n, err := f.File.ReadAt(b, offset)
	if time.Since(began) > diskWait+time.Duration(n) { // a nanosecond for copying each byte
		f.disk.waits.Add(1)
	}
	return n, err
}
