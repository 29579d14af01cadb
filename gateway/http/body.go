package httpapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/ordinal"
	"github.com/manykv/manykv/internal/records"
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

// input is a body whose format is recognised by its first bytes. Content-Type is no help, because curl always sends
// that of a form.
type input struct{ *bufio.Reader }

// compressed has the magic numbers of gzip and zstd. A few compressed bytes could expand to any size.
var compressed = [][]byte{{0x1f, 0x8b}, {0x28, 0xb5, 0x2f, 0xfd}}

// open starts reading a JSON body.
func (b *body) open() (*input, error) {
	in := &input{bufio.NewReader(b)}
	head, err := in.Peek(4)
	switch {
	case len(head) == 0 && errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%w: the body is empty", kv.ErrInvalid)
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case slices.ContainsFunc(compressed, func(magic []byte) bool { return bytes.HasPrefix(head, magic) }):
		return nil, newProblem(415, "invalid", "the body is compressed: send it uncompressed")
	}
	return in, nil
}

// first returns the first byte that is not white space.
func (in *input) first() (byte, error) {
	for {
		c, err := in.ReadByte()
		switch {
		case err != nil:
			return 0, err
		case c > ' ':
			return c, in.UnreadByte()
		}
	}
}

// keys reads a JSON array of keys, or one key per line.
func (b *body) keys() (keys []string, err error) {
	in, err := b.open()
	if err != nil {
		return nil, err
	}
	if c, err := in.first(); err == nil && c == '[' {
		if err := in.decode(&keys); err != nil {
			return nil, err
		}
	} else if keys, err = in.list(); err != nil {
		return nil, b.explain(err)
	}
	for i, key := range keys { // check all keys before processing any
		if err := b.c.h.cfg.Limits.CheckKey(key); err != nil {
			return nil, ordinal.Wrap(err, "key", i, len(keys))
		}
	}
	return keys, nil
}

// list reads one key per line.
func (in *input) list() (keys []string, err error) {
	for key, err := range records.Keys(in, records.Options{NoFlags: true}) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// decode reads the rest of a body, which must be a single JSON value without unknown fields.
func (in *input) decode(into any) error {
	all, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	// encoding/json replaces invalid characters, which would change the key.
	if !utf8.Valid(all) || hasHalfCharacter(all) {
		return fmt.Errorf("%w: the JSON has text that is not valid UTF-8", kv.ErrInvalid)
	}
	d := json.NewDecoder(bytes.NewReader(all))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalid, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: there is more after the JSON value", kv.ErrInvalid)
	}
	return nil
}

// hasHalfCharacter reports whether JSON has an escaped surrogate without its counterpart.
func hasHalfCharacter(b []byte) bool {
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		i++
		if surrogate(b, i) == 0 {
			continue
		}
		if surrogate(b, i) != 'h' || i+5 >= len(b) || b[i+5] != '\\' || surrogate(b, i+6) != 'l' {
			return true
		}
		i += 10
	}
	return false
}

// surrogate returns 'h' or 'l' if the escape whose u is at b[at] is a high or low surrogate, otherwise 0.
func surrogate(b []byte, at int) byte {
	if at+2 >= len(b) || b[at] != 'u' || b[at+1]|0x20 != 'd' {
		return 0
	}
	switch c := b[at+2] | 0x20; {
	case b[at+2] == '8', b[at+2] == '9', c == 'a', c == 'b':
		return 'h'
	case c >= 'c' && c <= 'f':
		return 'l'
	}
	return 0
}

// explain returns the error for a body that could not be parsed. If receiving it failed, that is the
// cause, whatever the parser made of the truncated text.
func (b *body) explain(err error) error {
	switch {
	case b.err != nil && !errors.Is(b.err, io.EOF):
		return b.err
	case errors.Is(err, kv.ErrTooLarge):
		return err
	}
	return fmt.Errorf("%w: %w", kv.ErrInvalid, err)
}
