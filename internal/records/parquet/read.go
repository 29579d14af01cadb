package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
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
	from     *io.SectionReader
	memory   int64 // see maxMemory
	meta     metadata
	elements []*format.SchemaElement        // one for each leaf
	unknown  map[*format.SchemaElement]bool // whether a leaf has a logical type that the library does not know
	file     *pq.File                       // see openSchema
}

// Open reads the footer of a file.
func Open(from *io.SectionReader) (*File, error) { return open(from, maxMemory) }

func open(from *io.SectionReader, memory int64) (*File, error) {
	f := &File{from: from, memory: memory}
	return f, guard(func() error {
		footer, err := readFooter(from)
		if err == nil {
			err = f.decodeFooter(footer)
		}
		if err == nil {
			err = f.openSchema()
		}
		return err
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
func (f *File) Rows() int64 { return f.meta.Rows }

// Pairs yields a pair for each row, in order. It stops at the first error.
func (f *File) Pairs(o records.Options) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		o.Warn = once(o.Warn)
		r := reader{File: f}
		names, err := f.names(o)
		if err == nil {
			r.rows, err = records.NewRows(names, o)
		}
		if err == nil {
			err = r.read(names, &o, yield)
		}
		if err == nil {
			r.rows.End()
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(records.Record{}, err)
		}
	}
}

// index returns the range index of pandas, or nil.
func (f *File) index() *rangeIndex {
	if indexes := f.meta.pandas().Indexes; len(indexes) == 1 && indexes[0].Kind == "range" {
		return &indexes[0]
	}
	return nil
}

// names returns the names of the columns. A range index is the last, if the options ask for it, or if it has a name and
// they allow additional columns.
func (f *File) names(o records.Options) (names []string, err error) {
	for _, column := range f.file.Root().Columns() {
		names = append(names, column.Name())
	}
	x := f.index()
	if x == nil || slices.Contains(names, x.name()) {
		return names, nil
	}
	needed := o.Needs(x.name())
	if !needed && (x.Name == nil || o.KeyColumn == "" && o.ValueColumn == "") {
		return names, nil
	}
	switch err := x.check(f.Rows()); {
	case err == nil, f.Rows() == 0:
		names = append(names, x.name())
	case needed:
		return nil, fmt.Errorf("the index %q: %w", x.name(), err)
	default:
		return names, o.Refuse(records.Skipped, "the index %q would be left out: %v", x.name(), err)
	}
	return names, nil
}

var (
	// errEnd follows the last row. It is not io.EOF, which a damaged page may cause too.
	errEnd = errors.New("no more rows")
	// errStopped ends reading when the caller has stopped the iteration.
	errStopped = errors.New("stopped")
)

// reader reads the rows of a file.
type reader struct {
	*File
	rows      *records.Rows
	part      string                  // the file's name in a Table
	constants map[string]records.Cell // its partition columns

	checker checker
	columns []*node // nil for a column that is not needed, or not in the file
	leaves  []*leaf // the leaves of all needed columns
	cells   []records.Cell
	index   *rangeIndex   // nil unless it is needed
	indexed *records.Cell // its cell

	row   int   // the rows read so far
	group int   // the next row group
	left  int64 // rows in the current one
}

// read yields the pairs of a table whose columns have these names.
func (r *reader) read(names []string, o *records.Options, yield func(records.Record, error) bool) error {
	defer r.close()
	err := guard(func() error { return r.open(names, o) })
	for err == nil {
		var record records.Record
		var ok bool
		err = guard(func() (err error) { record, ok, err = r.next(); return err })
		if err == nil && ok && !yield(record, nil) {
			return errStopped
		}
	}
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// open finds the source of each needed column.
func (r *reader) open(names []string, o *records.Options) (err error) {
	stored := make(map[string]*pq.Column)
	for _, column := range r.file.Root().Columns() {
		stored[column.Name()] = column
	}
	hints, complete := r.meta.hints()
	index := r.File.index()
	r.columns, r.cells = make([]*node, len(names)), make([]records.Cell, len(names))
	for i, name := range names {
		constant, partition := r.constants[name]
		switch {
		case !r.rows.Uses(i):
		case stored[name] != nil: // it has a type, unlike a partition of the same name
			r.columns[i], err = r.column(stored[name], hints[name], complete, o)
			if err != nil {
				return fmt.Errorf("column %q: %w", name, err)
			}
			r.leaves = append(r.leaves, r.columns[i].leaves...)
		case partition:
			r.cells[i] = constant
		case index != nil && index.name() == name && index.check(r.Rows()) == nil:
			r.index, r.indexed = index, &r.cells[i]
		case r.rows.Requires(i):
			return fmt.Errorf("no column %q, which other parts have", name)
		}
	}
	r.checker = checker{file: r.from, memory: r.memory}
	r.checker.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
	return err
}

// column returns the tree of a column, with the conversions of its leaves.
func (f *File) column(column *pq.Column, hints []hint, complete bool, o *records.Options) (*node, error) {
	n, err := newNode(column)
	if err != nil {
		return nil, err
	}
	if len(hints) != len(n.leaves) {
		hints = make([]hint, len(n.leaves))
		if complete && !o.Accepts(records.Lossy) {
			return nil, o.Refuse(records.Lossy, "the file's Arrow schema does not describe it, so a duration would be a number without its unit")
		}
	}
	for i, l := range n.leaves {
		l.hint = hints[i]
		if err := l.chooseScalar(f); err != nil {
			return nil, err
		}
		if l.loss != "" && !o.Accepts(records.Lossy) {
			return nil, o.Refuse(records.Lossy, "%s", l.loss)
		}
		if l.warning != "" {
			o.Warn(fmt.Sprintf("column %q: %s", column.Name(), l.warning))
		}
	}
	return n, nil
}

func (r *reader) close() {
	for _, l := range r.leaves {
		l.close()
	}
	if r.checker.zstd != nil {
		r.checker.zstd.Close()
	}
}

// next reads a row; ok is false if it is left out.
func (r *reader) next() (record records.Record, ok bool, err error) {
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return record, false, err
		}
	}
	if r.index != nil {
		*r.indexed = records.Cell{Kind: records.JSONCell, Text: strconv.AppendInt(r.indexed.Text[:0], r.index.Start+int64(r.row)*r.index.Step, 10)}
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
			return record, false, fmt.Errorf("row %d: column %q: %w", r.row, column.name, err)
		}
	}
	record, ok, err = r.rows.Record(r.row, r.cells)
	record.Part = r.part
	return record, ok, err
}

// nextGroup checks the next row group and starts reading it.
func (r *reader) nextGroup() error {
	for _, l := range r.leaves {
		if _, more, err := l.peek(); more || err != nil {
			return damaged("after row %d, the column %q has more values than its row group has rows", r.row, l.name())
		}
		l.close()
	}
	if r.group == len(r.meta.RowGroups) {
		return errEnd
	}
	meta := &r.meta.RowGroups[r.group]
	r.group++
	r.left, r.checker.left = meta.Rows, r.memory
	for _, l := range r.leaves {
		chunk := &meta.Columns[l.column.Index()]
		if chunk.FilePath != "" {
			return fmt.Errorf("the file has only metadata: import %q and the other files that it lists", chunk.FilePath)
		}
		if r.left == 0 {
			continue
		}
		stream, err := r.checker.chunk(l.column, &chunk.Chunk)
		if err != nil {
			return fmt.Errorf("rows %d to %d: column %q: %w", r.row+1, int64(r.row)+r.left, l.name(), err)
		}
		l.pages = r.file.RowGroups()[0].ColumnChunks()[l.column.Index()].(*pq.FileColumnChunk).PagesFrom(stream)
	}
	r.checker.raw, r.checker.plain = nil, nil // as large as the largest page
	return nil
}

// leaf reads the values of a column that has no children.
type leaf struct {
	column  *pq.Column
	hint    hint
	scalar  scalar
	warning string // how the scalar changes a value
	loss    string // what it loses
	closed  string // for a bound of an interval of pandas, the sides on which that is closed, as JSON

	pages pq.Pages // nil between row groups
	page  pq.Page
	from  pq.ValueReader // the values of page; nil after its last value
	ahead []pq.Value     // read from page, and valid until it is released
	buf   [32]pq.Value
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
