package redis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/wait"
)

// fill waits for more bytes. It invalidates the commands returned earlier.
func (r *reader) fill() error {
	if cap(r.taken) > keptArguments {
		r.taken = nil
	}
	if r.left == 0 && cap(r.spans) > keptArguments {
		r.dropArguments()
	}
	clear(r.taken)
	r.taken = r.taken[:0]
	for !r.makeRoom() {
		r.skipRest(errReaderBusy)
	}
	n, err := r.src.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	r.filled = len(r.buf) == cap(r.buf)
	if n > 0 {
		return nil // the next read repeats a permanent error
	}
	if errors.Is(err, io.EOF) && !r.between() {
		return io.ErrUnexpectedEOF
	}
	return err
}

// skipRest refuses the incomplete command, and skips what has arrived of it.
func (r *reader) skipRest(why error) {
	r.refuse(why)
	if r.bulk >= 0 && r.skip == 0 {
		r.skip = r.bulk + len("\r\n")
		r.skipped()
	}
}

// makeRoom ensures that the buffer has room for at least one byte. It returns false if there is no memory for it.
func (r *reader) makeRoom() bool {
	rest := len(r.buf) - r.begin
	switch {
	case cap(r.buf) == 0, rest == 0 && cap(r.buf) > keptBuffer:
		r.move(firstBuffer)
	case cap(r.buf) > gatherBytes && r.begin > 0 && rest < freeBuffer: // others may be waiting for the memory
		r.move(freeBuffer)
	case rest == cap(r.buf):
		return r.grow(r.await)
	case r.filled && cap(r.buf) < keptBuffer: // a pipeline did not fit, and each part of it costs a round of writes
		r.move(2 * cap(r.buf))
	case r.begin > 0:
		r.shift(r.buf[:0])
	}
	return true
}

// shift copies the bytes that are not consumed yet to the beginning of a buffer, and uses that from now on.
func (r *reader) shift(to []byte) {
	r.buf = append(to, r.buf[r.begin:]...)
	for i := range r.spans {
		r.spans[i].from -= r.begin
		r.spans[i].to -= r.begin
	}
	r.at, r.begin = r.at-r.begin, 0
}

// move replaces the buffer with a new one, whose memory must be reserved already. Aliases of the old buffer stay valid.
func (r *reader) move(size int) {
	old := cap(r.buf)
	if r.shift(make([]byte, 0, size)); old > freeBuffer {
		r.budget.give(int64(old))
	}
}

// grow doubles the buffer. It returns false if reserve finds no memory for it.
func (r *reader) grow(reserve func(bytes int64) bool) bool {
	size := max(2*cap(r.buf), firstBuffer)
	if largest := r.maxBytes + freeBuffer; cap(r.buf) < largest {
		size = min(size, largest)
	}
	if size > freeBuffer && !reserve(int64(size)) {
		return false
	}
	b := append(make([]byte, 0, size), r.buf...) // earlier commands count until they are executed
	r.drop()
	r.buf = b
	return true
}

// await reserves memory, and waits for it if necessary.
func (r *reader) await(bytes int64) bool {
	if r.budget.take(bytes) {
		return true
	}
	ctx, done := r.patience()
	defer done()
	return r.budget.need(ctx, bytes)
}

// readMore reads once more, unless the buffer has the given size or cannot grow. Commands returned earlier stay valid.
func (r *reader) readMore(src io.Reader, most int, reserve func(bytes int64) bool) (read bool, err error) {
	if len(r.buf) >= most || len(r.buf) == cap(r.buf) && !r.grow(reserve) {
		return false, nil
	}
	n, err := src.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	r.filled = len(r.buf) == cap(r.buf)
	return err == nil, err // the next read repeats a permanent error
}

// ahead reads until the source fails or memory runs out. Commands returned earlier stay valid.
func (r *reader) ahead(src io.Reader) (err error) {
	for read := true; read; {
		read, err = r.readMore(src, r.maxBytes, r.budget.try)
	}
	return err
}

// dropAll drops the commands that have arrived and all that follow, until the source fails. Commands returned earlier
// stay valid.
func (r *reader) dropAll(src io.Reader) {
	if r.overflow == nil {
		r.overflow = replyError(fmt.Sprintf("ERR pipeline too long: read the replies after at most %d bytes of commands. "+
			"This command was not executed, and the connection will close", min(len(r.buf), r.maxBytes)))
	}
	defer func(src io.Reader) { r.src = src }(r.src)
	r.src, r.taken = src, nil
	for shared := true; ; {
		_, ok, err := r.parse()
		switch r.taken = r.taken[:0]; {
		case err != nil:
			return
		case ok:
			r.dropped++
		case shared: // with the commands returned earlier
			if r.left > 0 {
				r.skipRest(r.overflow)
			}
			r.move(freeBuffer)
			shared = false
		case r.fill() != nil:
			return
		}
	}
}

// drop releases the buffer.
func (r *reader) drop() {
	if cap(r.buf) > freeBuffer {
		r.budget.give(int64(cap(r.buf)))
	}
	r.buf = nil
}

// memoryPoll is how often a connection that waits for memory tries again.
const memoryPoll = 2 * time.Millisecond

// commandMemory limits the memory for large commands that are being received. A command needs more as it arrives, so
// if all memory were shared, many commands could each hold some and wait for the rest forever. Therefore only half is
// shared, and one connection at a time may use the remainder to finish.
type commandMemory struct {
	shared    memory.Budget
	remainder int64
	taken     atomic.Bool // a connection uses the remainder
}

// newCommandMemory returns memory of the given size, or of the size lone if that is larger.
func newCommandMemory(size, lone int64) *commandMemory {
	return &commandMemory{shared: memory.Budget{Most: size / 2}, remainder: max(size, lone) - size/2}
}

// memoryShare is what one connection holds of a commandMemory.
type memoryShare struct {
	of                *commandMemory
	shared, remainder int64
}

// take reserves memory that the connection can do without.
func (s *memoryShare) take(bytes int64) bool {
	if !s.of.shared.Take(bytes) {
		return false
	}
	s.shared += bytes
	return true
}

// try is take, but also uses the remainder if no other connection does.
func (s *memoryShare) try(bytes int64) bool {
	if s.take(bytes) {
		return true
	}
	if s.remainder+bytes > s.of.remainder || s.remainder == 0 && !s.of.taken.CompareAndSwap(false, true) {
		return false
	}
	s.remainder += bytes
	return true
}

// need is try, but waits until ctx ends, unless waiting cannot help.
func (s *memoryShare) need(ctx context.Context, bytes int64) bool {
	for !s.try(bytes) {
		if s.remainder+bytes > s.of.remainder && s.shared+bytes > s.of.shared.Most || !wait.For(ctx, memoryPoll) {
			return false
		}
	}
	return true
}

// give returns memory. If the connection keeps some, it keeps the shared part, so that others get their turn soon.
func (s *memoryShare) give(bytes int64) {
	if own := min(bytes, s.remainder); own > 0 {
		if s.remainder, bytes = s.remainder-own, bytes-own; s.remainder == 0 {
			s.of.taken.Store(false)
		}
	}
	if bytes > 0 {
		s.shared -= bytes
		s.of.shared.Give(bytes)
	}
}
