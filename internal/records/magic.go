package records

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"
)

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
