package hostfs

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/tetratelabs/wazero/experimental/sys"
	wazerosys "github.com/tetratelabs/wazero/sys"
)

// File is an open file or directory.
type File struct {
	fs     *FS
	file   *os.File
	opened wazerosys.Stat_t
	append bool // writes go to the end of the file
	// appending reports whether the host's file is in append mode: see appends.
	appending bool
	closed    bool
}

// Dev implements sys.File.
func (f *File) Dev() (uint64, sys.Errno) { return f.opened.Dev, 0 }

// Ino implements sys.File.
func (f *File) Ino() (wazerosys.Inode, sys.Errno) { return f.opened.Ino, 0 }

// IsDir implements sys.File.
func (f *File) IsDir() (bool, sys.Errno) { return f.opened.Mode.IsDir(), 0 }

// Stat implements sys.File.
func (f *File) Stat() (wazerosys.Stat_t, sys.Errno) { return stat(f.file.Stat()) }

// IsAppend implements sys.File.
func (f *File) IsAppend() bool { return f.append }

// SetAppend implements sys.File.
func (f *File) SetAppend(on bool) sys.Errno {
	f.append = on
	return 0
}

// pieceBytes is the maximum that is read or written before checking the context.
const pieceBytes = 4 << 20

// transfer passes buf to do piece by piece, until a piece is not transferred completely.
func (f *File) transfer(buf []byte, do func([]byte) (int, error)) (done int, errno sys.Errno) {
	if f.opened.Mode.IsDir() {
		return 0, sys.EISDIR // Linux returns EINVAL after the directory has been listed
	}
	for {
		if running := f.fs.cfg.Running; running != nil && running().Err() != nil {
			return done, sys.EINTR
		}
		piece := buf[done:min(len(buf), done+pieceBytes)]
		n, err := do(piece)
		done += n
		if err != nil || n < len(piece) || done == len(buf) {
			return done, errnoOf(err)
		}
	}
}

// Read implements sys.File.
func (f *File) Read(buf []byte) (int, sys.Errno) { return f.transfer(buf, f.file.Read) }

// Pread implements sys.File.
func (f *File) Pread(buf []byte, off int64) (int, sys.Errno) {
	if off < 0 {
		return 0, sys.EINVAL
	}
	return f.transfer(buf, func(piece []byte) (int, error) {
		n, err := f.file.ReadAt(piece, off)
		off += int64(n)
		return n, err
	})
}

// writable returns an error if the guest may not write.
func (f *File) writable() sys.Errno {
	switch {
	case f.opened.Mode.IsDir():
		return sys.EISDIR
	case !f.fs.cfg.Writable:
		return sys.EROFS
	}
	return 0
}

// Write implements sys.File.
func (f *File) Write(buf []byte) (int, sys.Errno) {
	if errno := f.writable(); errno != 0 {
		return 0, errno
	}
	if err := f.appends(f.append); err != nil {
		return 0, errnoOf(err)
	}
	return f.transfer(buf, f.file.Write)
}

// Pwrite implements sys.File. In append mode it still uses the offset, as POSIX requires, unlike Linux.
func (f *File) Pwrite(buf []byte, off int64) (int, sys.Errno) {
	if errno := f.writable(); errno != 0 {
		return 0, errno
	}
	if off < 0 {
		return 0, sys.EINVAL
	}
	if err := f.appends(false); err != nil {
		return 0, errnoOf(err)
	}
	return f.transfer(buf, io.NewOffsetWriter(f.file, off).Write)
}

// offset is another name for int64. Otherwise, vet expects every Seek(int64, int) to match io.Seeker, which returns an
// error.
type offset = int64

// Seek implements sys.File.
func (f *File) Seek(to offset, whence int) (int64, sys.Errno) {
	if whence < io.SeekStart || whence > io.SeekEnd {
		return 0, sys.EINVAL
	}
	at, err := f.file.Seek(to, whence)
	return at, errnoOf(err)
}

// Readdir implements sys.File.
func (f *File) Readdir(n int) ([]sys.Dirent, sys.Errno) {
	if !f.opened.Mode.IsDir() {
		return nil, sys.EBADF
	}
	infos, err := f.file.Readdir(n)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, errnoOf(err)
	}
	entries := make([]sys.Dirent, len(infos))
	for i, info := range infos {
		entries[i] = sys.Dirent{Name: info.Name(), Ino: wazerosys.NewStat_t(info).Ino, Type: info.Mode().Type()}
	}
	return entries, 0
}

// Truncate implements sys.File.
func (f *File) Truncate(size int64) sys.Errno {
	if errno := f.writable(); errno != 0 {
		return errno
	}
	return errnoOf(f.file.Truncate(size))
}

// Sync implements sys.File.
func (f *File) Sync() sys.Errno { return errnoOf(f.file.Sync()) }

// Datasync implements sys.File.
func (f *File) Datasync() sys.Errno { return f.Sync() }

// Utimens implements sys.File.
func (f *File) Utimens(atim, mtim int64) sys.Errno {
	return f.fs.change(func() error { return setTimes(f.file, atim, mtim) })
}

// timeOf returns a time for os.Root, which keeps the current time if given the zero value.
func timeOf(ns int64) time.Time {
	if ns == sys.UTIME_OMIT {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

// Close implements sys.File.
func (f *File) Close() sys.Errno {
	if f.closed {
		return 0
	}
	f.closed = true
	f.fs.open--
	return errnoOf(f.file.Close())
}
