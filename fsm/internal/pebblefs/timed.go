package pebblefs

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// diskWait is the duration above which reading a block has waited for the disk. The page cache takes a
// tenth of it, and a fast SSD a little more.
const diskWait = 60 * time.Microsecond

// Activity connects a store's reads of pairs with the files that Pebble reads for them.
type Activity struct {
	reads        atomic.Uint64
	Waits        atomic.Uint64   // number of reads that have waited for the disk
	ReadingAhead atomic.Int64    // the store keeps it positive while it reads many keys in parallel
	OnRead       func(bytes int) // called before each read; required
}

// Mark is the state of an Activity at the beginning of a lookup.
type Mark struct{ reads, waits uint64 }

// Mark returns the current state.
func (a *Activity) Mark() Mark { return Mark{a.reads.Load(), a.Waits.Load()} }

// Waited reports whether a lookup has waited for the disk, given the time that it took to read its own blocks.
// While others read ahead, that time includes theirs, so one in share of all reads meanwhile must have been slow.
func (a *Activity) Waited(since Mark, ownReads time.Duration, share uint64) bool {
	waits := a.Waits.Load() - since.waits
	if ownReads <= diskWait || waits == 0 {
		return false
	}
	return a.ReadingAhead.Load() == 0 || waits*share >= a.reads.Load()-since.reads
}

// Timed reports the reads of files to an Activity.
func Timed(fs vfs.FS, disk *Activity) vfs.FS { return timedFS{fs, disk} }

type timedFS struct {
	vfs.FS
	disk *Activity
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
	disk *Activity
}

func (f *timedFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.OnRead(len(b))
	if f.disk.ReadingAhead.Load() > 0 {
		// A goroutine that blocks in a read keeps its processor for about 0.1 ms, so a hundred reads
		// would take 5 ms just to begin. This starts the read without blocking, and lets the others start theirs.
		_ = f.Prefetch(offset, int64(len(b))) // only a hint
		runtime.Gosched()
	}
	began := time.Now()
	n, err := f.File.ReadAt(b, offset)
	f.disk.reads.Add(1)
	if time.Since(began) > diskWait+time.Duration(n) { // a nanosecond for copying each byte
		f.disk.Waits.Add(1)
	}
	return n, err
}
