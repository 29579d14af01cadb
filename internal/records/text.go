package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

const (
	// MaxRecord is the maximum size of a record in the input. The largest value has 8 MiB, and JSON
	// may need six bytes for each.
	MaxRecord = 64 << 20
	// MaxText is the maximum size of a key or value as read: base64 needs four bytes for three, and may be quoted.
	MaxText = kv.MaxValueBytes/3*4 + 4 + len(`""`)
	// readSize is the size of a read.
	readSize = 64 << 10
	// shortReadSize is the size of the first read of an input that is probably short.
	shortReadSize = 2 << 10
)

// text is a forward reader that tracks the current line.
type text struct {
	source  *source   // the input as it arrives
	r       io.Reader // the input as UTF-8
	buf     []byte    // data read; buf[:at] is consumed
	at      int
	base    int64 // offset of buf[0] in the input
	begun   int64 // offset of the current record
	end     error // the error that ended reading
	line    int   // line of the next byte, from 1
	afterCR int64 // the offset after the last carriage return
	lineEnd byte  // LF or CR, as on the first line; 0 while unknown
	plain   bool  // offsets are those of the original input
	marked  bool  // the input begins with a byte order mark
	short   bool  // the input is probably short, so a full buffer would cost more than parsing it
	close   func()

	unterminated bool // the input has ended within a row or a line
}

// lineText returns a text of one line.
func lineText(line []byte, number int) *text {
	return &text{buf: line, end: io.EOF, line: number, afterCR: -1}
}

// fill reads more data and reports whether there was any.
func (t *text) fill() bool {
	if t.end != nil {
		return false
	}
	if t.at > 0 {
		t.base += int64(t.at)
		t.buf = t.buf[:copy(t.buf, t.buf[t.at:])]
		t.at = 0
	}
	if t.base+int64(len(t.buf))-t.begun > MaxRecord {
		t.end = fmt.Errorf("%w: a record of more than %d MiB", kv.ErrTooLarge, MaxRecord>>20)
		return false
	}
	size := readSize
	if t.short && t.base+int64(len(t.buf)) < shortReadSize/2 {
		size = shortReadSize
	}
	if cap(t.buf)-len(t.buf) < size/2 {
		t.buf = append(make([]byte, 0, 2*len(t.buf)+size), t.buf...)
	}
	for range 100 {
		n, err := t.r.Read(t.buf[len(t.buf):cap(t.buf)])
		t.buf = t.buf[:len(t.buf)+n]
		switch {
		case err != nil && isFailure(t.source.err): // zstd takes some errors for the end of the input
			err = t.source.err
		case errors.Is(err, io.ErrUnexpectedEOF):
			err = fmt.Errorf("the compressed file is truncated: %w", err)
		}
		t.end = err
		if n > 0 || err != nil {
			return n > 0
		}
	}
	t.end = io.ErrNoProgress
	return false
}

// place returns the offset in the input of the next byte.
func (t *text) place() int64 { return t.base + int64(t.at) }

// begin marks the start of a record.
func (t *text) begin() { t.begun = t.place() }

// rest returns the data that was read but not consumed. It is empty only at the end of the input.
func (t *text) rest() []byte {
	if t.at == len(t.buf) {
		t.fill()
	}
	return t.buf[t.at:]
}

// peek returns the next byte. It returns 0 at the end, and for a NUL, which no format allows.
func (t *text) peek() byte {
	if rest := t.rest(); len(rest) > 0 {
		return rest[0]
	}
	return 0
}

// ahead returns at least the next n bytes, or fewer at the end of the input.
func (t *text) ahead(n int) []byte {
	for len(t.buf)-t.at < n && t.fill() {
	}
	return t.buf[t.at:]
}

// aheadOfBlanks returns the next bytes, up to at least the first one that is not blank, unless
// there are more than readSize blanks.
func (t *text) aheadOfBlanks() []byte {
	for n := 1; ; {
		seen := t.ahead(n)
		if len(bytes.TrimSpace(seen)) > 0 || len(seen) < n || n > readSize {
			return seen
		}
		n = len(seen) + 1
	}
}

// endLine consumes blanks up to and including the end of the line.
func (t *text) endLine() {
	rest := t.rest()
	n := len(rest) - len(bytes.TrimLeft(rest, " \t\r"))
	if n < len(rest) && rest[n] == '\n' {
		n++
	}
	t.use(n)
}

// use consumes n bytes of rest. A line ends with LF, CR LF or CR.
func (t *text) use(n int) {
	used := t.buf[t.at : t.at+n]
	if n > 0 && used[0] == '\n' && t.afterCR == t.place() {
		t.line--
	}
	t.at += n
	t.line += bytes.Count(used, []byte("\n"))
	if crs := bytes.Count(used, []byte("\r")); crs > 0 {
		t.line += crs - bytes.Count(used, []byte("\r\n"))
		if used[n-1] == '\r' {
			t.afterCR = t.place()
		}
	}
}

// errorf returns an error about the current line.
func (t *text) errorf(format string, args ...any) error {
	return t.errorAt(t.line, format, args...)
}

// errorAt returns an error about a line, or the read error if that is the cause.
func (t *text) errorAt(line int, format string, args ...any) error {
	if t.at == len(t.buf) && t.broken() {
		return fmt.Errorf("line %d: %w", line, t.end)
	}
	return fmt.Errorf("line %d: %w", line, fmt.Errorf(format, args...))
}

// broken reports whether reading the input failed.
func (t *text) broken() bool { return isFailure(t.end) }

// failure returns the read error once all data has been consumed, or nil if there was none.
func (t *text) failure() error {
	if len(t.rest()) == 0 && t.broken() {
		return fmt.Errorf("line %d: %w", t.line, t.end)
	}
	return nil
}

// errLongValue is the error for a value that exceeds the limit before it has been read completely.
var errLongValue = fmt.Errorf("%w: a value of more than %d MiB", kv.ErrTooLarge, kv.MaxValueBytes>>20)

// errEncoding is the error for text in an unknown encoding.
var errEncoding = errors.New("not UTF-8 text; if the file is in Latin-1 or Windows-1252, save it as UTF-8 " +
	"(in Excel as \"CSV UTF-8\", or by iconv -f WINDOWS-1252 -t UTF-8 FILE >NEW-FILE); a binary value can be written as value_base64 in JSON")

// check returns an error if a key or value read on a line is too long or not UTF-8.
func (t *text) check(line int, read []byte) error {
	if len(read) > MaxText {
		return t.errorAt(line, "%w", errLongValue)
	}
	if !utf8.Valid(read) {
		return t.errorAt(line, "%w", errEncoding)
	}
	return nil
}

// nextLine reads a line, without its ending; ok is false if there is none.
func (t *text) nextLine() (line []byte, ok bool, err error) {
	if t.lineEnd == 0 {
		t.lineEnd = t.firstLineEnd()
	}
	number := t.line
	for {
		rest := t.rest()
		if len(rest) == 0 {
			if err := t.failure(); err != nil {
				return nil, false, err
			}
			t.unterminated = ok
			return line, ok, t.check(number, line)
		}
		ok = true
		if i := bytes.IndexByte(rest, t.lineEnd); i >= 0 {
			line = append(line, rest[:i]...)
			t.use(i + 1)
			line = bytes.TrimRight(line, "\r")
			return line, true, t.check(number, line)
		}
		line = append(line, rest...)
		t.use(len(rest))
		if len(line) > MaxText {
			return nil, false, t.check(number, line)
		}
	}
}

// firstLineEnd detects the line ending from the first line. Some Windows programs write
// CR CR LF.
func (t *text) firstLineEnd() byte {
	for n := 1; n <= readSize; {
		seen := t.ahead(n)
		i := bytes.IndexAny(seen, "\r\n")
		if i >= 0 {
			if after := bytes.TrimLeft(seen[i:], "\r"); len(after) > 0 && after[0] == '\n' {
				return '\n'
			} else if len(after) > 0 {
				return '\r'
			}
		}
		if len(seen) < n {
			break
		}
		n = len(seen) + 1
	}
	return '\n'
}
