package raftlog

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/host/durable"
)

// aheadBytes is how far ahead of the records zeros are written. The first write to a pre-allocated
// block also changes the file's metadata, which must become durable, too. Every sync would
// therefore wait for a second write and, on many file systems, for a commit of their journal. With
// zeros written ahead, only one sync per aheadBytes does (compare PostgreSQL's wal_init_zero).
// Zeroing a whole segment at once would delay all writes.
const aheadBytes = 256 << 10

// aheadFor is the maximum size of a write after which zeros are written: after larger writes, they
// would double the amount written and save little.
const aheadFor = aheadBytes / 8

// recentWrites is about how many writes make the average to which aheadFor also applies. Under heavy
// load, small records alternate with large ones.
const recentWrites = 32

var zeros [aheadBytes]byte

// segmentFiles are raft-wal's files, with zeros written ahead and without syncing timestamps.
type segmentFiles struct {
	types.VFS
	fits func(bytes int64) bool // Config.Fits
}

// Create makes a segment of size bytes. If the disk cannot spare that space, the segment grows with its records instead:
// the few that delete older segments may be all that a full disk needs.
func (s segmentFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if s.fits != nil && !s.fits(int64(size)) {
		size = 0
	}
	f, err := s.VFS.Create(dir, name, size)
	if errors.Is(err, syscall.ENOSPC) && s.Delete(dir, name) == nil {
		size = 0
		f, err = s.VFS.Create(dir, name, size)
	}
	if err != nil {
		return nil, err
	}
	return &segmentFile{WritableFile: f, size: int64(size)}, nil
}

// OpenWriter opens the last segment. After its records, where the next write goes, there is at most
// what a crash left.
func (s segmentFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	size := int64(0)
	if known, ok := f.(interface{ Stat() (fs.FileInfo, error) }); ok {
		if info, err := known.Stat(); err == nil {
			size = info.Size()
		}
	}
	return &segmentFile{WritableFile: f, size: size}, nil
}

// segmentFile is a segment that one goroutine writes, always after the existing data.
type segmentFile struct {
	types.WritableFile
	size        int64 // zeros are written only up to here
	written     int64 // the end of the written part, including zeros
	average     int   // the moving average of the sizes of writes
	fullySynced bool  // only data has changed since the last full sync
}

// WriteAt writes p. If p ends where nothing was written yet, it also writes zeros after it, which
// readers cannot notice, because the file was pre-allocated with zeros.
func (f *segmentFile) WriteAt(p []byte, at int64) (int, error) {
	n, err := f.WritableFile.WriteAt(p, at)
	end := at + int64(n)
	f.average += (n - f.average) / recentWrites
	if err != nil || end <= f.written {
		return n, err
	}
	f.written, f.fullySynced = end, false
	if ahead := min(aheadBytes, f.size-end); ahead > 0 && max(n, f.average) <= aheadFor {
		if _, err := f.WritableFile.WriteAt(zeros[:ahead], end); err != nil {
			f.size = 0 // the record was written; if the disk is broken, the next write will fail, too
			return n, nil
		}
		f.written += ahead
	}
	return n, nil
}

// Sync makes written data durable. fdatasync should also record that a block is now in use,
// but some file systems have failed to (ext4 without a journal). One full sync per aheadBytes
// avoids relying on that.
func (f *segmentFile) Sync() error {
	if f.fullySynced {
		return durable.SyncData(f.WritableFile)
	}
	if err := f.WritableFile.Sync(); err != nil {
		return err
	}
	f.fullySynced = true
	return nil
}
