package parquet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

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
	errDamaged   = errors.New("the Parquet file is damaged")
	errEncrypted = errors.New("the Parquet file is encrypted: write it again without encryption")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", errDamaged, fmt.Errorf(format, args...))
}

// checkFooter returns an error unless the library can safely open a file.
func checkFooter(file *io.SectionReader, memory int64) error {
	var trailer [trailerBytes]byte
	end := file.Size() - int64(trailerBytes)
	if end >= int64(len(magic)) {
		if _, err := file.ReadAt(trailer[:], end); err != nil {
			return err
		}
	}
	size := int64(binary.LittleEndian.Uint32(trailer[:]))
	switch {
	case string(trailer[4:]) == encryptedMagic:
		return errEncrypted
	case string(trailer[4:]) != magic:
		return fmt.Errorf("the file does not end with %s: it is truncated, still being written, or not Parquet", magic)
	case size > end:
		return damaged("a footer of %d bytes in a file of %d", size, file.Size())
	case size > maxFooter:
		return fmt.Errorf("%w: a Parquet footer of %d MiB, at most %d are allowed: split the file, or use larger row groups", kv.ErrTooLarge, size>>20, maxFooter>>20)
	}
	footer := make([]byte, size)
	if _, err := file.ReadAt(footer, end-size); err != nil {
		return err
	}
	var meta format.FileMetaData
	// The footer is decoded twice, here and by the library.
	if _, err := unmarshal(footer, &meta, memory/2); errors.Is(err, kv.ErrTooLarge) {
		return fmt.Errorf("%w in the Parquet footer: split the file, or use larger row groups", err)
	} else if err != nil {
		return damaged("footer: %w", err)
	}
	if meta.EncryptionAlgorithm.Value != nil {
		return errEncrypted
	}
	return checkSchema(&meta)
}

// checkSchema checks the numbers that the library multiplies to size its tables.
func checkSchema(meta *format.FileMetaData) error {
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
		case len(open) == 0, children < 0, e.Type.Valid == (children > 0), e.TypeLength.V < 0:
			return damaged("an invalid schema at the column %.40q", e.Name)
		case len(open) > maxDepth:
			return fmt.Errorf("%w: columns nested more than %d deep", kv.ErrTooLarge, maxDepth)
		case e.Type.Valid:
			leaves++
		}
		open[len(open)-1]--
		open = append(open, children)
	}
	for i := range meta.RowGroups {
		if g := &meta.RowGroups[i]; len(g.Columns) != leaves || g.NumRows < 0 {
			return damaged("a row group of %d rows and %d columns, in a table of %d columns", g.NumRows, len(g.Columns), leaves)
		}
	}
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
