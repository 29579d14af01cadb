package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/klauspost/compress/zstd"
	pq "github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/manykv/manykv/internal/records"
)

// Detect reports whether a file is Parquet, complete or not.
func Detect(file *io.SectionReader) bool {
	head, tail := make([]byte, len(records.ParquetMagic)), make([]byte, 1+len(magic))
	if _, err := file.ReadAt(head, 0); err != nil {
		return false
	}
	if string(head) == records.ParquetMagic {
		return true
	}
	// Unlike text, the footer's length ends with a small byte.
	_, err := file.ReadAt(tail, file.Size()-int64(len(tail)))
	return err == nil && tail[0] < '\t' && bytes.HasPrefix(head, tail[1:]) && (string(tail[1:]) == magic || string(tail[1:]) == encryptedMagic)
}

// File is an open Parquet file.
type File struct {
	from   *io.SectionReader
	file   *pq.File
	memory int64 // see maxMemory
}

// Open reads the footer of a file.
func Open(from *io.SectionReader) (*File, error) { return open(from, maxMemory) }

func open(from *io.SectionReader, memory int64) (*File, error) {
	f := &File{from: from, memory: memory}
	return f, guard(func() error {
		err := checkFooter(from, memory)
		if err != nil {
			return err
		}
		if f.file, err = pq.OpenFile(from, from.Size(), pq.SkipPageIndex(true), pq.SkipBloomFilters(true)); err != nil {
			return damaged("%w", err)
		}
		rows := int64(0)
		for _, g := range f.file.RowGroups() {
			rows += g.NumRows()
		}
		if rows < f.Rows() {
			return damaged("its row groups have %d rows, want %d", rows, f.Rows())
		}
		return nil
	})
}

// guard calls a function that uses the library, which panics on some damaged files.
func guard(do func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = damaged("%v", cause)
		}
	}()
	return do()
}

// Rows returns the number of rows according to the footer.
func (f *File) Rows() int64 { return f.file.NumRows() }

// Pairs yields a pair for each row, in order. It stops at the first error.
func (f *File) Pairs(o records.Options) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		r := reader{File: f, checker: checker{file: f.from, memory: f.memory}}
		defer r.close()
		err := guard(func() error { return r.open(o) })
		for err == nil {
			var record records.Record
			if err = guard(func() (err error) { record, err = r.next(); return err }); err == nil && !yield(record, nil) {
				return
			}
		}
		if !errors.Is(err, errEnd) {
			yield(records.Record{}, err)
		}
	}
}

// errEnd follows the last row. It is not io.EOF, which a damaged page may cause too.
var errEnd = errors.New("no more rows")

// reader reads the rows of a file.
type reader struct {
	*File
	checker checker
	rows    *records.Rows
	columns []*node // nil for a column that is not needed
	leaves  []*leaf // the leaves of all needed columns
	cells   []records.Cell

	row   int   // the rows read so far
	group int   // the next row group
	left  int64 // rows in the current one
}

// open chooses the columns.
func (r *reader) open(o records.Options) (err error) {
	columns := r.file.Root().Columns()
	names := make([]string, len(columns))
	for i, column := range columns {
		names[i] = column.Name()
	}
	if r.rows, err = records.NewRows(names, o); err != nil {
		return err
	}
	var elements []*format.SchemaElement // one for each leaf
	for i := range r.file.Metadata().Schema {
		if e := &r.file.Metadata().Schema[i]; e.Type.Valid {
			elements = append(elements, e)
		}
	}
	r.columns, r.cells = make([]*node, len(columns)), make([]records.Cell, len(columns))
	for i, column := range columns {
		if !r.rows.Uses(i) {
			continue
		}
		if r.columns[i], err = newNode(column, elements); err != nil {
			return fmt.Errorf("column %q: %w", names[i], err)
		}
		r.leaves = append(r.leaves, r.columns[i].leaves...)
	}
	r.checker.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
	return err
}

func (r *reader) close() {
	for _, l := range r.leaves {
		l.close()
	}
	if r.checker.zstd != nil {
		r.checker.zstd.Close()
	}
}

// next reads a row.
func (r *reader) next() (record records.Record, err error) {
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return record, err
		}
	}
	r.row++
	r.left--
	room := records.MaxRecord
	for i, column := range r.columns {
		if column == nil {
			continue
		}
		if r.cells[i], err = column.cell(reused(r.cells[i].Text)); err == nil {
			room -= len(r.cells[i].Text)
			if room < 0 {
				err = errLong
			}
		}
		if err != nil {
			return record, fmt.Errorf("row %d: column %q: %w", r.row, column.name, err)
		}
	}
	if record, err = r.rows.Record(r.row, r.cells); err != nil {
		return record, fmt.Errorf("row %d: %w", r.row, err)
	}
	return record, nil
}

// nextGroup checks the next row group and starts reading it.
func (r *reader) nextGroup() error {
	for _, l := range r.leaves {
		if _, more, err := l.peek(); more || err != nil {
			return damaged("after row %d, the column %q has more values than its row group has rows", r.row, l.name())
		}
		l.close()
	}
	if r.group == len(r.file.RowGroups()) {
		return errEnd
	}
	group, meta := r.file.RowGroups()[r.group], &r.file.Metadata().RowGroups[r.group]
	r.group++
	r.left, r.checker.left = meta.NumRows, r.memory
	for _, l := range r.leaves {
		chunk := &meta.Columns[l.column.Index()]
		if chunk.FilePath != "" {
			return fmt.Errorf("the file has only metadata: import %q and the other files that it lists", chunk.FilePath)
		}
		if r.left == 0 {
			continue
		}
		if err := r.checker.chunk(l.column, &chunk.MetaData); err != nil {
			return fmt.Errorf("rows %d to %d: column %q: %w", r.row+1, int64(r.row)+r.left, l.name(), err)
		}
		l.pages = group.ColumnChunks()[l.column.Index()].Pages()
	}
	r.checker.raw, r.checker.plain = nil, nil // as large as the largest page
	return nil
}

// leaf reads the values of a column that has no children.
type leaf struct {
	column *pq.Column
	scalar scalar
	pages  pq.Pages // nil between row groups
	page   pq.Page
	from   pq.ValueReader // the values of page; nil after its last value
	ahead  []pq.Value     // read from page, and valid until it is released
	buf    [32]pq.Value
}

func (l *leaf) name() string { return strings.Join(l.column.Path(), ".") }

// peek returns the next value of the row group, if there is one.
func (l *leaf) peek() (v pq.Value, ok bool, err error) {
	for len(l.ahead) == 0 {
		if l.pages == nil {
			return v, false, nil
		}
		if l.from == nil {
			pq.Release(l.page)
			if l.page, err = l.pages.ReadPage(); err == io.EOF { //nolint:errorlint // a wrapped io.EOF means a damaged page
				l.close()
				continue
			} else if err != nil {
				return v, false, damaged("%w", err)
			}
			l.from = l.page.Values()
		}
		n, err := l.from.ReadValues(l.buf[:])
		if err != nil && !errors.Is(err, io.EOF) {
			return v, false, damaged("%w", err)
		}
		l.ahead = l.buf[:n]
		if err != nil || n == 0 {
			l.from = nil
		}
	}
	return l.ahead[0], true, nil
}

// next returns the next value without consuming it. The row group must have one.
func (l *leaf) next() (pq.Value, error) {
	v, ok, err := l.peek()
	if err == nil && !ok {
		err = damaged("the column has too few values")
	}
	return v, err
}

// take consumes a value, which is valid until the next call.
func (l *leaf) take() (pq.Value, error) {
	v, err := l.next()
	if err == nil {
		l.ahead = l.ahead[1:]
	}
	return v, err
}

func (l *leaf) close() {
	if l.pages != nil {
		pq.Release(l.page)
		_ = l.pages.Close() // it only returns buffers
	}
	l.pages = nil
	l.page = nil
	l.from = nil
	l.ahead = nil
}
