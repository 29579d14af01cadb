package records

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/charmap"
)

// maxWindow limits the window of a zstd stream, and thus the memory for decoding it, to what the
// zstd program accepts without --long.
const maxWindow = 128 << 20

// ParseEncoding parses the name of an encoding with one byte for each character. The decoders of the others would
// silently replace invalid bytes.
func ParseEncoding(name string) (*charmap.Charmap, error) {
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && strings.EqualFold(name, strings.ReplaceAll(c.String(), " ", "-")) {
			return c, nil
		}
	}
	return nil, fmt.Errorf("%q, want a name like windows-1252, iso-8859-1, koi8-r or macintosh; convert other encodings with iconv", name)
}

// open returns an input as UTF-8 text. It detects compression and encoding from the first bytes, not the
// file's name.
func open(r io.Reader) (*text, error) {
	t, b := newText(r)
	switch head := peek(b); {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(b)
		if err != nil {
			return nil, fmt.Errorf("gzip: %w", err)
		}
		b, t.plain = bufio.NewReader(Sticky(z)), false
	case len(head) >= 4 && (string(head[:4]) == "\x28\xb5\x2f\xfd" || head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18"):
		z, err := zstd.NewReader(b, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, fmt.Errorf("zstd: %w", err)
		}
		b = bufio.NewReader(Sticky(z))
		t.plain = false
		t.close = z.Close
	}
	return decode(t, b)
}

// openUncompressed is open for input that must not expand.
func openUncompressed(r io.Reader) (*text, error) { return decode(newText(r)) }

// newText returns a text that cannot be read yet, and its bytes.
func newText(r io.Reader) (*text, *bufio.Reader) {
	t := &text{source: &source{r: r}, line: 1, afterCR: -1, plain: true, close: func() {}}
	return t, bufio.NewReader(t.source)
}

// decode detects the encoding of b, and makes t read it as UTF-8.
func decode(t *text, b *bufio.Reader) (*text, error) {
	head := peek(b)
	if len(head) < peekBytes && isFailure(t.source.err) { // too little to detect the encoding
		t.close()
		return nil, fmt.Errorf("line 1: %w", t.source.err)
	}
	if err := unsupported(head); err != nil {
		return nil, err
	}
	t.r = b
	marks := 0
	switch {
	case bytes.HasPrefix(head, []byte(byteOrderMark)):
		marks = len(byteOrderMark)
		t.base, t.begun = int64(marks), int64(marks)
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		marks = 2
		t.r, t.plain = utf16Reader{b, binary.LittleEndian}, false
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		marks = 2
		t.r, t.plain = utf16Reader{b, binary.BigEndian}, false
	case unmarkedUTF16.Match(head):
		return nil, errors.New("the file looks like UTF-16 without a byte order mark; save it as UTF-8, or with that mark")
	case isBinary(head):
		return nil, errBinary
	}
	t.marked = marks > 0
	_, err := b.Discard(marks)
	return t, err
}

// peekBytes covers byte order marks and the magic numbers of compressed files.
const peekBytes = 16

// peek returns the first bytes of an input, or fewer if it is short. It drops any error, so the
// source of b must be sticky. It waits for only a few bytes, because a pipe may be slow.
func peek(b *bufio.Reader) []byte {
	_, _ = b.Peek(peekBytes)
	head, _ := b.Peek(min(b.Buffered(), magicBytes))
	return head
}

// unmarkedUTF16 matches two ASCII characters in UTF-16. As UTF-8, such a file would yield keys with zero bytes.
var unmarkedUTF16 = regexp.MustCompile(`^(([^\x00]\x00){2}|(\x00[^\x00]){2})`)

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
	c = utf16.DecodeRune(c, second)
	if c == utf8.RuneError {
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

// magicBytes is how much of a file's beginning identifies it.
const magicBytes = 512

const (
	unpack     = "; unpack it, then import the directory or one of its files"
	recompress = "; want gzip, zstd or no compression"
	toParquet  = "; convert it to Parquet or CSV"
	loadRedis  = "; load it into redis-server, then import from that server with --from redis://HOST:PORT"
)

// others identifies unsupported files by a magic number at an offset.
var others = []struct {
	at        int
	magic, is string
}{
	{0, "PK\x03\x04", "a ZIP archive or a workbook (.xlsx, .ods); an archive can be unpacked, and a workbook can be saved as CSV"},
	{0, "\xd0\xcf\x11\xe0", "an Excel workbook (.xls), which can be saved as CSV"},
	{257, "ustar\x00", "a tar archive" + unpack},
	{257, "ustar  \x00", "a tar archive" + unpack},
	{0, "7z\xbc\xaf\x27\x1c", "a 7z archive" + unpack},
	{0, "Rar!\x1a\x07", "a RAR archive" + unpack},
	{0, "\xfd7zXZ\x00", "compressed with xz" + recompress},
	{4, "1AY&SY", "compressed with bzip2" + recompress},
	{0, "\x04\x22\x4d\x18", "compressed with LZ4" + recompress},
	{0, "\x1f\x8b", "compressed twice"},
	{0, "\x28\xb5\x2f\xfd", "compressed twice"},
	{0, "SQLite format 3\x00", "a SQLite database; save a table with sqlite3 -header -csv FILE 'SELECT * FROM name', then import that with --key-column"},
	{8, "DUCK\x40\x00", "a DuckDB database; save a table with COPY name TO 'FILE.parquet', then import that with --key-column"},
	{16, "\xed\xda\x0c\xed", `an etcd snapshot or another bbolt database; from a running etcd, import the output of etcdctl get --prefix "" -w json`},
	{0, "*2\r\n$6\r\nSELECT\r\n", "a Redis append-only file (AOF)" + loadRedis},
	{0, "ARROW1\x00\x00", "an Arrow or Feather file" + toParquet},
	{0, "Obj\x01", "an Avro file" + toParquet},
	{0, ParquetMagic, parquetOnly},
	{0, "\xff\xfe\x00\x00", "UTF-32 text, want UTF-8 or UTF-16"},
	{0, "\x00\x00\xfe\xff", "UTF-32 text, want UTF-8 or UTF-16"},
}

// ParquetMagic begins a Parquet file. The fifth byte, the start of a page header, tells it from text.
const ParquetMagic = "PAR1\x15"

const parquetOnly = "Parquet, which has its index at the end: import and set-many read it from an uncompressed file, not from a pipe"

// snapshot matches the signature and version of a Redis or Valkey snapshot. An opcode above ASCII follows it.
var snapshot = regexp.MustCompile(`^(REDIS\d{4}|VALKEY\d{3})[^\x00-\x7f]`)

// unsupported returns an error that names the type of a file that is not text, and says what to do instead.
func unsupported(head []byte) error {
	if snapshot.Match(head) {
		return errors.New("the file is a Redis snapshot (RDB)" + loadRedis)
	}
	for _, other := range others {
		if len(head) > other.at && bytes.HasPrefix(head[other.at:], []byte(other.magic)) {
			return fmt.Errorf("the file is %s", other.is)
		}
	}
	return nil
}

var errBinary = errors.New("the file is binary data in an unknown format, want JSON, CSV, Parquet or lines like NAME=VALUE; " +
	"'manykv restore' reads backups, and 'manykv set BUCKET KEY -' stores any file as one value")

// isBinary reports whether a file that is not UTF-16 is in no other text encoding either.
func isBinary(head []byte) bool { return bytes.IndexByte(head, 0) >= 0 && !utf8.Valid(head) }
