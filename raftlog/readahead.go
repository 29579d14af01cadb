package raftlog

import (
	"cmp"
	"errors"
	"io"
	"slices"
)

// readAheadBytes is how much a pass over a segment reads at once: hundreds of small records.
const readAheadBytes = 64 << 10

// readAhead serves small reads at ascending offsets from few large ones. It belongs to one pass
// over a file, and may miss what is written meanwhile.
type readAhead struct {
	file  io.ReaderAt
	bytes int // how much to read at least

	buffer []byte
	start  int64 // the offset of buffer in the file
	// exactUntil is the end of the last read that failed. Before it, only requested bytes are read,
	// so that a bad sector does not fail its neighbours.
	exactUntil int64
}

func newReadAhead(file io.ReaderAt) *readAhead { return &readAhead{file: file, bytes: readAheadBytes} }

// peek returns n bytes at an offset, or fewer and an error. They are valid until the next call.
func (r *readAhead) peek(offset int64, n int) ([]byte, error) {
	if at := offset - r.start; at >= 0 && at+int64(n) <= int64(len(r.buffer)) {
		return r.buffer[at:][:n:n], nil
	}
	size := n
	if offset >= r.exactUntil {
		size = max(n, r.bytes)
	}
	buffer := slices.Grow(r.buffer[:0], size)[:size]
	got, err := r.file.ReadAt(buffer, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		r.buffer = buffer[:0]
		if size == n {
			return nil, err
		}
		r.exactUntil = offset + int64(size)
		return r.peek(offset, n)
	}
	r.buffer, r.start = buffer[:got], offset
	if got < n {
		return r.buffer, cmp.Or(err, io.EOF)
	}
	return buffer[:n:n], nil
}

func (r *readAhead) ReadAt(p []byte, offset int64) (int, error) {
	b, err := r.peek(offset, len(p))
	return copy(p, b), err
}
