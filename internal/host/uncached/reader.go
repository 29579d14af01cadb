package uncached

import (
	"cmp"
	"errors"
	"io"
	"syscall"
	"unsafe"
)

const (
	// alignment is what direct reads require of offsets, lengths and addresses on common disks.
	alignment = 4 << 10
	// chunkBytes is large enough for a disk's full speed, and delays other reads by milliseconds.
	chunkBytes = 1 << 20
)

// File is an open file. Its descriptor may be invalid.
type File interface {
	io.ReaderAt
	Fd() uintptr
}

// Reader reads a file in large chunks, which neither come from the page cache nor displace anything
// in it. It is not safe for concurrent use.
type Reader struct {
	file  File
	chunk []byte // the part of the file that was read last
	start int64  // the offset of that part
}

// NewReader returns a reader for a file, which must not be read in any other way afterwards.
func NewReader(f File) *Reader {
	setDirect(f.Fd(), true)
	b := make([]byte, chunkBytes+alignment)
	skip := -uintptr(unsafe.Pointer(&b[0])) % alignment
	return &Reader{file: f, chunk: b[skip:skip]}
}

// ReadAt implements io.ReaderAt.
func (r *Reader) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		next := at + int64(n)
		if !r.has(next) {
			if err := r.load(next); !r.has(next) {
				return n, cmp.Or(err, io.EOF)
			}
		}
		n += copy(p[n:], r.chunk[next-r.start:])
	}
	return n, nil
}

func (r *Reader) has(at int64) bool { return at >= r.start && at < r.start+int64(len(r.chunk)) }

// load reads the chunk with the given offset.
func (r *Reader) load(at int64) error {
	r.start = at - at%chunkBytes
	n, err := r.file.ReadAt(r.chunk[:chunkBytes], r.start)
	// Either the disk needs a larger alignment, or a read at the file's unaligned end was refused.
	if errors.Is(err, syscall.EINVAL) && r.start+int64(n) <= at {
		setDirect(r.file.Fd(), false)
		n, err = r.file.ReadAt(r.chunk[:chunkBytes], r.start)
	}
	r.chunk = r.chunk[:n]
	return err
}
