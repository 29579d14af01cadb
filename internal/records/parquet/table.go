package parquet

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/records"
)

// nullPartition is the value in the name of the directory whose rows have null in a partition column.
const nullPartition = "__HIVE_DEFAULT_PARTITION__"

// canonicalInteger matches the partition values that lose nothing as numbers, unlike 007.
var canonicalInteger = regexp.MustCompile(`^(0|-?[1-9]\d{0,17})$`)

// Table is a directory of Parquet files that form one table. Its columns are those of all parts, matched by name, and
// those in the names of directories like year=2026.
type Table struct {
	parts   []string
	with    func(part string, use func(*io.SectionReader) error) error
	options records.Options
	names   []string
	textual map[string]bool // the partition columns that have a value other than an integer
	rows    int64
}

// OpenTable reads the footers of the parts, which are paths with '/' below the table's directory. with opens a part for
// the duration of a call.
func OpenTable(parts []string, o records.Options, with func(part string, use func(*io.SectionReader) error) error) (*Table, error) {
	t := &Table{parts: parts, with: with, options: o, textual: make(map[string]bool)}
	types, occurs, filled := make(map[string]string), make(map[string]int), 0
	for _, part := range parts {
		err := t.open(part, func(f *File) error {
			names, err := t.add(f, part, types)
			if f.Rows() > 0 {
				filled++
				for _, name := range names {
					occurs[name]++
				}
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	for _, name := range t.names {
		if occurs[name] < filled && !o.Accepts(records.MixedSchemas) {
			return nil, o.Refuse(records.MixedSchemas, "only %d of %d parts have the column %q, so it would be null in the others", occurs[name], filled, name)
		}
	}
	return t, nil
}

// once returns a function that passes each text to warn only once. warn may be nil.
func once(warn func(string)) func(string) {
	seen := make(map[string]bool)
	return func(text string) {
		if warn != nil && !seen[text] {
			seen[text] = true
			warn(text)
		}
	}
}

// open calls use with a part, and names the part in the error.
func (t *Table) open(part string, use func(*File) error) error {
	err := t.with(part, func(from *io.SectionReader) error {
		f, err := Open(from)
		if err != nil {
			return err
		}
		return use(f)
	})
	if err != nil {
		return fmt.Errorf("%s: %w", part, err)
	}
	return nil
}

// add adds the columns of a part to the table, and returns their names. types has the type of each column so far.
func (t *Table) add(f *File, part string, types map[string]string) ([]string, error) {
	names, err := f.names(t.options)
	if err != nil {
		return nil, err
	}
	for name, value := range partitions(part) {
		t.textual[name] = t.textual[name] || value != nullPartition && !canonicalInteger.MatchString(value)
		if slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
		if value == "NULL" && !t.options.Accepts(records.Lossy) {
			return nil, t.options.Refuse(records.Lossy, `column %q: the partition NULL would be the string "NULL", although some writers mean null`, name)
		}
	}
	seen := make(map[string]bool)
	for _, name := range names {
		if seen[name] {
			return nil, fmt.Errorf("the column %q is a duplicate", name)
		}
		seen[name] = true
		if _, known := types[name]; !known {
			t.names, types[name] = append(t.names, name), ""
		}
	}
	for _, column := range f.file.Root().Columns() {
		switch name, is := column.Name(), family(column); {
		case is == "" || f.Rows() == 0:
		case types[name] == "":
			types[name] = is
		case types[name] != is && !t.options.Accepts(records.MixedSchemas):
			return nil, t.options.Refuse(records.MixedSchemas, "the column %q has another type in an earlier part", name)
		}
	}
	t.rows += f.Rows()
	return names, nil
}

// partitions yields the names and values in the directories of a part, from the outermost.
func partitions(part string) iter.Seq2[string, string] {
	unescape := func(s string) string {
		if plain, err := url.PathUnescape(s); err == nil {
			return plain
		}
		return s // its writer does not escape
	}
	return func(yield func(name, value string) bool) {
		for dir := range strings.SplitSeq(path.Dir(part), "/") {
			name, value, ok := strings.Cut(dir, "=")
			if ok && name != "" && !yield(unescape(name), unescape(value)) {
				return
			}
		}
	}
}

// Rows returns the number of rows according to the footers.
func (t *Table) Rows() int64 { return t.rows }

// Pairs yields a pair for each row of each part, in order. It stops at the first error. Only Warn may differ from the
// options of OpenTable.
func (t *Table) Pairs(o records.Options) iter.Seq2[records.Record, error] {
	return func(yield func(records.Record, error) bool) {
		o.Warn = once(o.Warn)
		rows, err := records.NewRows(t.names, o)
		for i := 0; err == nil && i < len(t.parts); i++ {
			err = t.open(t.parts[i], func(f *File) error {
				if f.Rows() == 0 { // it may lack any column
					return nil
				}
				r := reader{File: f, rows: rows, part: t.parts[i], constants: t.constants(t.parts[i])}
				return r.read(t.names, &o, yield)
			})
		}
		if err == nil {
			rows.End()
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(records.Record{}, err)
		}
	}
}

// constants returns the cells of a part's partition columns.
func (t *Table) constants(part string) map[string]records.Cell {
	cells := make(map[string]records.Cell)
	for name, value := range partitions(part) {
		switch {
		case value == nullPartition:
			cells[name] = records.Cell{}
		case t.textual[name]:
			cells[name] = records.Cell{Kind: records.TextCell, Text: []byte(value)}
		default:
			cells[name] = records.Cell{Kind: records.JSONCell, Text: []byte(value)}
		}
	}
	return cells
}
