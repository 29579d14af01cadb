package httpapi

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

const (
	// bodyTime is how long a client may take to send a body, in addition to the time that bodyRate allows for its
	// size.
	bodyTime = 10 * time.Second
	bodyRate = 64 << 10 // bytes a second
	// writeBytes is how much a client must receive within writeTime.
	writeBytes = 256 << 10
	writeTime  = 30 * time.Second
	// firstBuffer limits the allocation for a body that has only been announced in Content-Length.
	firstBuffer = 64 << 10
)

// body reads the body of a request. What has been read counts towards the memory budget until it is released.
type body struct {
	c        *request
	maxBytes int64 // size limit in bytes
	read     int64
	waited   time.Duration // waiting for the client
	taken    int           // reserved in the budget
	err      error         // the first error, or io.EOF
}

func (c *request) body(maxBytes int64) *body {
	return &body{c: c, maxBytes: maxBytes}
}

// Read keeps returning its first error. A failed read may have discarded bytes, and bufio reports an
// error only once, so a parser could otherwise continue after the gap.
func (b *body) Read(p []byte) (n int, _ error) {
	if b.err == nil {
		n, b.err = b.receive(p)
	}
	return n, b.err
}

func (b *body) receive(p []byte) (int, error) {
	began := time.Now()
	if b.read > 0 { // the first deadline is set
		left := b.c.h.bodyTime + time.Duration(b.read)*(time.Second/bodyRate) - b.waited
		_ = b.c.limits.SetReadDeadline(began.Add(left))
	}
	n, err := b.c.r.Body.Read(p)
	b.waited += time.Since(began)
	b.read += int64(n)
	switch {
	case b.read > b.maxBytes:
		return 0, fmt.Errorf("%w: the body exceeds the maximum of %d bytes", kv.ErrTooLarge, b.maxBytes)
	case !b.c.h.receiving.Take(int64(n)):
		return 0, fmt.Errorf("%w: no memory left while other large requests are being received", kv.ErrBusy)
	}
	b.taken += n
	memory.AwaitRecall(b.read)
	switch {
	case errors.Is(err, io.EOF):
		// net/http keeps reading, to notice when the client disconnects.
		_ = b.c.limits.SetReadDeadline(time.Time{})
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = newProblem(http.StatusRequestTimeout, "invalid", "the body arrives too slowly: %d bytes in %v", b.read, b.waited.Round(time.Second))
	case err != nil:
		err = newProblem(http.StatusBadRequest, "invalid", "the body ended early: %v", err)
	}
	return n, err
}

// done releases the memory of what has been read.
func (b *body) done() {
	b.c.h.receiving.Give(int64(b.taken))
	b.taken = 0
}

// all reads the whole body.
func (b *body) all() ([]byte, error) {
	if size := b.c.r.ContentLength; size > b.maxBytes {
		return nil, fmt.Errorf("%w: the body has %d bytes, at most %d are allowed", kv.ErrTooLarge, size, b.maxBytes)
	}
	var all bytes.Buffer
	all.Grow(int(min(max(b.c.r.ContentLength, 0), firstBuffer)) + bytes.MinRead)
	_, err := all.ReadFrom(b)
	return all.Bytes(), err
}

// write sends bytes to the client. It fails if the client receives them too slowly.
func (c *request) write(p []byte) error {
	for len(p) > 0 {
		_ = c.limits.SetWriteDeadline(time.Now().Add(writeTime)) // fails only if the connection supports no deadlines
		n, err := c.w.Write(p[:min(len(p), writeBytes)])
		if err != nil {
			return err
		}
		p = p[n:]
	}
	if c.long { // HTTP/2 closes a stream at its deadline even if nothing is being written
		_ = c.limits.SetWriteDeadline(time.Time{})
	}
	return nil
}
