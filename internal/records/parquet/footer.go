package parquet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	pq "github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/manykv/manykv/kv"
)

const (
	// maxFooter limits the metadata at the end of a file. It suffices for about 200,000 column chunks.
	maxFooter = 32 << 20
	// maxDepth limits the nesting of columns and of Thrift values, which are read by recursion.
	maxDepth = 64

	magic          = "PAR1"
	encryptedMagic = "PARE"
	trailerBytes   = 4 + len(magic) // the footer's length, and the magic number again
)

var (
	errDamaged     = errors.New("the Parquet file is damaged")
	errUnsupported = errors.New("is not supported")
	errEncrypted   = errors.New("the Parquet file is encrypted: write it again without encryption")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", errDamaged, fmt.Errorf(format, args...))
}

// unsupported returns the error for a valid file that cannot be read.
func unsupported(what, advice string) error {
	return fmt.Errorf("%s %w: %s", what, errUnsupported, advice)
}

// metadata is the needed part of the footer. The library's type requires fields that are optional.
type metadata struct {
	Schema    []format.SchemaElement `thrift:"2,required"`
	Rows      int64                  `thrift:"3,required"`
	RowGroups []struct {
		Columns []struct {
			FilePath string    `thrift:"1,optional"`
			Chunk    chunkInfo `thrift:"3,optional"`
		} `thrift:"1,required"`
		Rows int64 `thrift:"3,required"`
	} `thrift:"4,required"`
	Entries []struct {
		Key   string `thrift:"1,required"`
		Value string `thrift:"2,optional"`
	} `thrift:"5,optional"`
	CreatedBy  string                     `thrift:"6,optional"`
	Encryption format.EncryptionAlgorithm `thrift:"8,optional"`
}

// chunkInfo locates the pages of a column in a row group.
type chunkInfo struct {
	Codec      format.CompressionCodec `thrift:"4,required"`
	Values     int64                   `thrift:"5,required"`
	Size       int64                   `thrift:"7,required"`
	Data       int64                   `thrift:"9,required"`
	Dictionary int64                   `thrift:"11,optional"`
}

func (m *metadata) lookup(key string) string {
	for _, entry := range m.Entries {
		if entry.Key == key {
			return entry.Value
		}
	}
	return ""
}

func (m *metadata) byDuckDB() bool { return strings.HasPrefix(m.CreatedBy, "DuckDB") }

// readFooter returns the bytes of the footer.
func readFooter(file *io.SectionReader) ([]byte, error) {
	var trailer [trailerBytes]byte
	end := file.Size() - int64(trailerBytes)
	if end >= int64(len(magic)) {
		if _, err := file.ReadAt(trailer[:], end); err != nil {
			return nil, err
		}
	}
	size := int64(binary.LittleEndian.Uint32(trailer[:]))
	switch {
	case string(trailer[4:]) == encryptedMagic:
		return nil, errEncrypted
	case string(trailer[4:]) != magic:
		return nil, fmt.Errorf("the file does not end with %s: it is truncated, still being written, or not Parquet", magic)
	case size > end:
		return nil, damaged("a footer of %d bytes in a file of %d", size, file.Size())
	case size > maxFooter:
		return nil, fmt.Errorf("%w: a Parquet footer of %d MiB, at most %d are allowed: split the file, or use larger row groups", kv.ErrTooLarge, size>>20, maxFooter>>20)
	}
	footer := make([]byte, size)
	_, err := file.ReadAt(footer, end-size)
	return footer, err
}

// decodeFooter decodes and checks the footer.
func (f *File) decodeFooter(footer []byte) error {
	// The library also needs memory for the schema.
	if _, err := unmarshal(footer, &f.meta, f.memory/2); errors.Is(err, kv.ErrTooLarge) {
		return fmt.Errorf("%w in the Parquet footer: split the file, or use larger row groups", err)
	} else if err != nil {
		return damaged("footer: %w", err)
	}
	if f.meta.Encryption.Value != nil {
		return errEncrypted
	}
	if err := checkSchema(&f.meta); err != nil {
		return err
	}
	// In a SchemaElement, a logical type that the library does not know looks like none.
	var annotations struct {
		Schema []struct {
			Logical *struct{} `thrift:"10,optional"`
		} `thrift:"2,required"`
	}
	if _, err := unmarshal(footer, &annotations, f.memory/2); err != nil {
		return damaged("footer: %w", err)
	}
	f.unknown = make(map[*format.SchemaElement]bool)
	for i := range f.meta.Schema {
		if e := &f.meta.Schema[i]; e.Type.Valid {
			f.elements = append(f.elements, e)
			f.unknown[e] = annotations.Schema[i].Logical != nil && e.LogicalType.Value == nil && !e.ConvertedType.Valid
		}
	}
	return nil
}

// openSchema gives the library a file with only the schema and one row group of endless, uncompressed column chunks.
// Their pages come from a pageStream.
func (f *File) openSchema() error {
	chunks := make([]format.ColumnChunk, len(f.elements))
	for i, e := range f.elements {
		chunks[i].MetaData = format.ColumnMetaData{Type: e.Type.V, NumValues: math.MaxInt64, TotalCompressedSize: math.MaxInt64}
	}
	b, err := thrift.Marshal(new(thrift.CompactProtocol), &format.FileMetaData{Schema: f.meta.Schema, RowGroups: []format.RowGroup{{Columns: chunks}}})
	if err == nil {
		b = slices.Concat([]byte(magic), b, binary.LittleEndian.AppendUint32(nil, uint32(len(b))), []byte(magic))
		f.file, err = pq.OpenFile(bytes.NewReader(b), int64(len(b)), pq.SkipPageIndex(true), pq.SkipBloomFilters(true))
	}
	if err != nil {
		return damaged("%w", err)
	}
	return nil
}

// checkSchema checks the numbers that the library multiplies to size its tables.
func checkSchema(meta *metadata) error {
	if len(meta.Schema) < 2 { // the first element is the root
		return errors.New("the Parquet file has no columns")
	}
	leaves, open := 0, []int32{1} // the children that each open group still needs
	for i := range meta.Schema {
		for len(open) > 0 && open[len(open)-1] == 0 {
			open = open[:len(open)-1]
		}
		e := &meta.Schema[i]
		children := e.NumChildren.V
		switch {
		case len(open) > 0 && !e.Type.Valid && children == 0:
			return unsupported(fmt.Sprintf("the struct %.40q without fields", e.Name), "write the file without it")
		case len(open) == 0, children < 0, e.Type.Valid == (children > 0), e.TypeLength.V < 0, e.Type.V < 0, e.Type.V > format.FixedLenByteArray:
			return damaged("an invalid schema at the column %.40q", e.Name)
		case len(open) > maxDepth:
			return fmt.Errorf("%w: columns nested more than %d deep", kv.ErrTooLarge, maxDepth)
		case e.Type.Valid:
			leaves++
		}
		open[len(open)-1]--
		open = append(open, children)
	}
	rows := int64(0)
	for _, g := range meta.RowGroups {
		if len(g.Columns) != leaves || g.Rows < 0 {
			return damaged("a row group of %d rows and %d columns, in a table of %d columns", g.Rows, len(g.Columns), leaves)
		}
		rows += g.Rows
	}
	if rows < meta.Rows {
		return damaged("its row groups have %d rows, want %d", rows, meta.Rows)
	}
	meta.Rows = rows // some writers leave it at 0
	return nil
}

// unmarshal decodes the Thrift structure at the start of b within a memory limit, and returns its length.
func unmarshal(b []byte, into any, memory int64) (int, error) {
	var protocol thrift.CompactProtocol
	w := walker{protocol.NewReaderFromBytes(b), len(b), memory}
	if err := w.value(thrift.STRUCT, 0); err != nil {
		return 0, err
	}
	n := w.BytesRead()
	return n, thrift.NewDecoder(protocol.NewReaderFromBytes(b[:n])).Decode(into)
}

// walker checks that Thrift's lists have the elements that they announce, because the decoder allocates them in advance.
type walker struct {
	thrift.Reader
	size   int   // size of the input
	memory int64 // left for decoded elements
}

// The most memory for an element of a list: columns and column chunks are large, and only occur near the top.
const (
	largeElement, largeDepth = 1024, 3
	smallElement             = 32
)

func (w *walker) value(t thrift.Type, depth int) (err error) {
	if depth > maxDepth {
		return errors.New("nested too deeply")
	}
	switch t {
	case thrift.TRUE, thrift.FALSE, thrift.I8:
		_, err = w.ReadInt8()
	case thrift.I16, thrift.I32, thrift.I64:
		_, err = w.ReadInt64()
	case thrift.DOUBLE:
		_, err = w.ReadFloat64()
	case thrift.BINARY:
		_, err = w.ReadBytes()
	case thrift.LIST:
		err = w.list(depth)
	case thrift.STRUCT:
		err = w.fields(depth)
	default:
		err = fmt.Errorf("unknown type %d", t)
	}
	return err
}

func (w *walker) list(depth int) error {
	l, err := w.ReadList()
	if err != nil {
		return err
	}
	if int(l.Size) > w.size-w.BytesRead() {
		return io.ErrUnexpectedEOF
	}
	each := int64(smallElement)
	if l.Type == thrift.STRUCT && depth <= largeDepth {
		each = largeElement
	}
	w.memory -= int64(l.Size) * each
	if w.memory < 0 {
		return fmt.Errorf("%w: too many entries", kv.ErrTooLarge)
	}
	for i := int32(0); i < l.Size && err == nil; i++ {
		err = w.value(l.Type, depth+1)
	}
	return err
}

func (w *walker) fields(depth int) error {
	for {
		f, err := w.ReadField()
		if err != nil || f.Type == thrift.STOP {
			return err
		}
		if f.Type == thrift.TRUE || f.Type == thrift.FALSE { // the type is the value
			continue
		}
		if err := w.value(f.Type, depth+1); err != nil {
			return err
		}
	}
}
