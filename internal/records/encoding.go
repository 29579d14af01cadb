package records

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"
)

// maxWindow limits the window of a zstd stream, and thus the memory for decoding it, to what the
// zstd program accepts without --long.
const maxWindow = 128 << 20

// source is an input converted to UTF-8.
type source struct {
	io.Reader
	plain   bool // the bytes are those of the input, not converted
	skipped int  // bytes before the text, if it is plain
	close   func()
}

// decode detects compression and encoding from the first bytes, not the file's name.
func decode(r io.Reader) (source, error) {
	s := source{plain: true, close: func() {}}
	b := bufio.NewReader(r)
	switch head := peek(b); {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(b)
		if err != nil {
			return s, fmt.Errorf("gzip: %w", err)
		}
		b, s.plain = bufio.NewReader(z), false
	case len(head) >= 4 && (string(head[:4]) == "\x28\xb5\x2f\xfd" || head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18"):
		z, err := zstd.NewReader(b, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return s, fmt.Errorf("zstd: %w", err)
		}
		b, s.plain, s.close = bufio.NewReader(z), false, z.Close
	}
	head := peek(b)
	if err := unsupported(head); err != nil {
		return s, err
	}
	s.Reader = b
	marks := 0
	switch zeros := zerosIn(head); {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		marks = 3
		s.skipped = marks
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		marks = 2
		s.Reader, s.plain = utf16Reader{b, binary.LittleEndian}, false
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		marks = 2
		s.Reader, s.plain = utf16Reader{b, binary.BigEndian}, false
	case zeros == "x0x0":
		s.Reader, s.plain = utf16Reader{b, binary.LittleEndian}, false
	case zeros == "0x0x":
		s.Reader, s.plain = utf16Reader{b, binary.BigEndian}, false
	case isBinary(head):
		return s, errBinary
	}
	_, err := b.Discard(marks)
	return s, err
}

// peek returns the first bytes of an input, or fewer if it is short. The next read returns any
// error. It waits for only a few bytes, because a pipe may be slow.
func peek(b *bufio.Reader) []byte {
	_, _ = b.Peek(16)
	head, _ := b.Peek(min(b.Buffered(), magicBytes))
	return head
}

// zerosIn shows which of the first four bytes are 0. In UTF-16, that is every other byte of two
// ASCII characters.
func zerosIn(head []byte) string {
	var shape []byte
	for _, c := range head[:min(4, len(head))] {
		if c == 0 {
			shape = append(shape, '0')
		} else {
			shape = append(shape, 'x')
		}
	}
	return string(shape)
}

// utf16Reader converts UTF-16 to UTF-8. golang.org/x/text is not used, because it would
// replace invalid characters with U+FFFD.
type utf16Reader struct {
	r     *bufio.Reader
	order binary.ByteOrder
}

func (u utf16Reader) Read(p []byte) (n int, err error) {
	for n+utf8.UTFMax <= len(p) && (n == 0 || u.r.Buffered() > 0) {
		c, err := u.char()
		if err != nil {
			return n, err
		}
		n += utf8.EncodeRune(p[n:], c)
	}
	return n, nil
}

// char reads a character of one or two units.
func (u utf16Reader) char() (rune, error) {
	c, err := u.unit()
	if err != nil || !utf16.IsSurrogate(c) {
		return c, err
	}
	second, err := u.unit()
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	if c = utf16.DecodeRune(c, second); c == utf8.RuneError {
		return 0, errUTF16
	}
	return c, nil
}

func (u utf16Reader) unit() (rune, error) {
	var b [2]byte
	_, err := io.ReadFull(u.r, b[:])
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errUTF16
	}
	return rune(u.order.Uint16(b[:])), err
}

var errUTF16 = errors.New("an incomplete character in UTF-16 text")
