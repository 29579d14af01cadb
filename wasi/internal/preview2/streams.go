package preview2

import (
	"errors"
	"io"
	"sync"

	"github.com/manykv/manykv/wasi/internal/canon"
)

// pieceBytes is the maximum that a stream transfers at once.
const pieceBytes = 64 << 10

// input is an input-stream. Reading its source may block, so a goroutine does that, one piece ahead of the guest.
type input struct {
	s *System
	r io.Reader
	// prompt reports whether r never blocks, like a file. Then the guest's own goroutine reads it, without reading
	// ahead.
	prompt bool

	mu      sync.Mutex
	reading bool   // a goroutine reads the next piece
	ahead   []byte // read ahead for the guest
	err     error  // returned after ahead; io.EOF at the end
	// prefetched is the number of bytes in ahead that count towards System.prefetched.
	prefetched int64
}

// read returns a stream that reads from r; nil: an empty stream.
func (s *System) read(r io.Reader) *input {
	i := &input{s: s, r: r}
	if r == nil {
		i.err = io.EOF
	}
	return i
}

// ready reports whether there is data, or the end of the stream. If not, it starts a read.
func (i *input) ready() bool {
	if i.prompt {
		return true
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.ahead) > 0 || i.err != nil {
		return true
	}
	if !i.reading {
		i.reading = true
		go i.fetch()
	}
	return false
}

// fetch reads a piece.
func (i *input) fetch() {
	piece := make([]byte, pieceBytes)
	n, err := i.r.Read(piece)
	i.mu.Lock()
	i.reading = false
	i.ahead = piece[:n]
	i.err = err
	i.mu.Unlock()
	i.s.woken.Raise()
}

const (
	// maxPrefetched limits the bytes that a guest's streams hold although it has not asked for them.
	maxPrefetched = 4 << 20
	// prefetchStep is the size of one read by prefetch. Most responses that nobody reads are smaller.
	prefetchStep = 4 << 10
)

// prefetch reads up to one piece before the guest asks for it, unless the guest is already reading.
func (i *input) prefetch() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.reading || len(i.ahead) > 0 {
		return
	}
	i.reading = true
	step := make([]byte, prefetchStep)
	for total := 0; i.err == nil && total < pieceBytes && i.s.prefetched.Load() < maxPrefetched; {
		i.mu.Unlock()
		n, err := i.r.Read(step)
		i.mu.Lock()
		if i.err != nil { // the guest has dropped the source
			break
		}
		total += max(n, 1) // a source that returns nothing must not keep the loop running
		i.ahead = append(i.ahead, step[:n]...)
		i.err = err
		i.countPrefetched(int64(n))
		i.s.woken.Raise()
	}
	i.reading = false
	i.s.woken.Raise()
}

// countPrefetched adds to the prefetched bytes. The caller holds mu.
func (i *input) countPrefetched(n int64) {
	i.prefetched += n
	i.s.prefetched.Add(n)
}

// dropPrefetched releases what prefetch has read, and keeps it from reading more.
func (i *input) dropPrefetched() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.prefetched > 0 || i.err == nil {
		i.countPrefetched(-i.prefetched)
		i.ahead = nil
		i.err = errUnwanted
	}
}

// read returns up to n of the available bytes.
func (i *input) read(n uint64) ([]byte, error) {
	if i.prompt {
		if i.err != nil {
			return nil, i.err
		}
		piece := make([]byte, min(n, pieceBytes))
		n, err := i.r.Read(piece)
		if !isEnd(err) { // a file may grow, but the guest never gets the bytes of a failed read
			i.err = err
		}
		return piece[:n], err
	}
	if !i.ready() {
		return nil, nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.ahead) == 0 {
		return nil, i.err
	}
	n = min(n, uint64(len(i.ahead)))
	taken := i.ahead[:n]
	i.ahead = i.ahead[n:]
	if len(i.ahead) == 0 {
		i.ahead = nil // the handle may stay open for long
	}
	i.countPrefetched(-min(int64(n), i.prefetched))
	return taken, nil
}

// blockingRead waits for at least one byte, or the end.
func (i *input) blockingRead(n uint64) ([]byte, error) {
	if !i.prompt {
		if err := i.s.wait(&pollable{ready: i.ready}); err != nil {
			return nil, &canon.Trap{Reason: err}
		}
	}
	return i.read(n)
}

// Read implements io.Reader, for System.Stdin.
func (i *input) Read(p []byte) (int, error) {
	b, err := i.blockingRead(uint64(len(p)))
	return copy(p, b), err
}

// Drop ends the use of a file.
func (i *input) Drop() { dropFile(i.r) }

// Drop ends the use of a file.
func (o *output) Drop() { dropFile(o.w) }

func dropFile(from any) {
	if f, ok := from.(*fileStream); ok {
		f.Drop()
	}
}

// count returns the number of bytes instead of the bytes.
func count(b []byte, err error) (uint64, error) { return uint64(len(b)), err }

// output is an output-stream. A write returns when the destination has accepted the bytes, so there is never anything
// to flush here.
type output struct {
	w   io.Writer // nil: the bytes are discarded
	err error     // error of the write that closed the stream
}

// errClosed is the error of a stream after its last operation has failed.
var errClosed = io.EOF

// permit returns the maximum size of the next write.
func (o *output) permit() (uint64, error) {
	if o.err != nil {
		return 0, errClosed
	}
	return pieceBytes, nil
}

func (o *output) write(b []byte) error {
	if o.err != nil {
		return errClosed
	}
	if o.w != nil && len(b) > 0 {
		_, o.err = o.w.Write(b)
	}
	return o.err
}

// flusher is a destination that buffers bytes until it is flushed.
type flusher interface{ Flush() error }

func (o *output) flush() error {
	if o.err != nil {
		return errClosed
	}
	if f, ok := o.w.(flusher); ok {
		o.err = f.Flush()
	}
	return o.err
}

func (o *output) writeAndFlush(b []byte) error {
	if err := o.write(b); err != nil {
		return err
	}
	return o.flush()
}

var errZeroes = errors.New("it writes more zeroes than check-write permitted")

func (o *output) writeZeroes(n uint64) error {
	if n > pieceBytes {
		return &canon.Trap{Reason: errZeroes}
	}
	return o.write(make([]byte, n))
}

func (o *output) writeZeroesAndFlush(n uint64) error {
	if err := o.writeZeroes(n); err != nil {
		return err
	}
	return o.flush()
}

// splice writes up to n bytes returned by read.
func (o *output) splice(read func(uint64) ([]byte, error), n uint64) (uint64, error) {
	if _, err := o.permit(); err != nil {
		return 0, err
	}
	b, err := read(min(n, pieceBytes))
	if err != nil {
		return 0, err
	}
	return uint64(len(b)), o.write(b)
}
