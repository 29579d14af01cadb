package records

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"unicode/utf8"
)

// CellKind says how to interpret the text of a Cell.
type CellKind uint8

// The kinds of cells.
const (
	NullCell  CellKind = iota // no text
	TextCell                  // a string
	BytesCell                 // binary data
	JSONCell                  // a number, a boolean, an array or an object, as JSON
)

// Cell is a value in a table whose columns have types.
type Cell struct {
	Kind CellKind
	Text []byte
}

// AppendJSON appends a cell as JSON, with binary data in base64.
func (c Cell) AppendJSON(dst []byte) ([]byte, error) {
	switch c.Kind {
	case NullCell:
		return append(dst, "null"...), nil
	case BytesCell:
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), c.Text), '"'), nil
	case JSONCell:
		return append(dst, c.Text...), nil
	}
	if !utf8.Valid(c.Text) {
		return nil, fmt.Errorf("the string %.40q is not UTF-8", c.Text)
	}
	if plainBytes(c.Text) < len(c.Text) {
		return append(dst, QuotedKey(string(c.Text))...), nil
	}
	return append(append(append(dst, '"'), c.Text...), '"'), nil
}

// Rows converts the rows of a Parquet file to pairs, by the same rules for columns as in CSV.
type Rows struct {
	layout
	names []string
}

// NewRows returns the converter for a table with these columns.
func NewRows(names []string, o Options) (*Rows, error) {
	hasKey := slices.ContainsFunc(names, func(name string) bool { return folded(name) == folded(o.keyColumn()) })
	hasValue := slices.ContainsFunc(names, func(name string) bool { return o.isValue(folded(name)) })
	if !hasKey || !hasValue && (o.ValueColumn != "" || !o.chosen()) {
		return nil, o.missingColumn(names)
	}
	columns := make([]column, len(names))
	for i, name := range names {
		if !utf8.ValidString(name) {
			return nil, fmt.Errorf("the name of the column %.40q is not UTF-8", name)
		}
		columns[i] = column{i, name}
	}
	l, err := newLayout(o, columns)
	return &Rows{layout: l, names: names}, err
}

// Uses reports whether Record needs the cells of a column.
func (r *Rows) Uses(at int) bool {
	return at == r.key || at == r.value || at == r.expires || at == r.encoding ||
		slices.ContainsFunc(r.others, func(c column) bool { return c.at == at })
}

// Requires reports whether a column has the keys or the values, which cannot be null.
func (r *Rows) Requires(at int) bool { return at == r.key || at == r.value }

// Record converts a row, which has a cell for each column; ok is false if it is left out. The record does not share the
// memory of the cells.
func (r *Rows) Record(row int, cells []Cell) (record Record, ok bool, err error) {
	if record, err = r.convert(row, cells); err != nil {
		return record, false, r.asked.omit(fmt.Errorf("row %d: %w", row, err))
	}
	return record, true, nil
}

// End follows the last row.
func (r *Rows) End() { r.asked.warnOfOmitted() }

func (r *Rows) convert(row int, cells []Cell) (record Record, err error) {
	key := cells[r.key]
	if key.Kind == NullCell || key.Kind == JSONCell && bytes.ContainsAny(key.Text[:1], "[{") || !utf8.Valid(key.Text) {
		shown, _ := key.AppendJSON(nil) // for display only
		return record, r.asked.skip("%q is %.40s, want UTF-8 text, a number, true or false as a key", r.names[r.key], shown)
	}
	record = Record{Key: string(key.Text), Line: row, Format: Parquet}
	switch {
	case r.value < 0:
		record.Value, err = r.object(cells)
	case cells[r.value].Kind == NullCell:
		err = r.asked.skip("%q: %w", r.names[r.value], errNull)
	default:
		record.Value = bytes.Clone(cells[r.value].Text)
	}
	if err != nil {
		return record, fmt.Errorf("key %q: %w", record.Key, err)
	}
	err = r.finish(&record, func(at int) []byte {
		if at == r.expires {
			return r.expiryText(cells[at].Text)
		}
		return cells[at].Text
	})
	r.asked.override(&record)
	return record, err
}

// Infinity is the text of a date or timestamp after all others. With a minus sign, it is before all others.
const Infinity = "infinity"

// fixedDuration matches the ISO 8601 durations of package parquet that have no months, whose length varies.
var fixedDuration = regexp.MustCompile(`^P(?:(\d+)D)?(?:T([\d.]+)S)?$`)

// expiryText converts a duration or an infinite time to the text that the expiry column has in other formats.
func (r *Rows) expiryText(cell []byte) []byte {
	switch r.expiresAs {
	case expiresField:
		switch string(cell) {
		case Infinity:
			return nil
		case "-" + Infinity:
			return []byte("1970-01-01T00:00:00Z")
		}
	case ttlField, expirationTTLField:
		if parts := fixedDuration.FindSubmatch(cell); parts != nil {
			days, _ := strconv.ParseFloat(string(parts[1]), 64) // 0 if absent
			seconds, _ := strconv.ParseFloat(string(parts[2]), 64)
			return strconv.AppendFloat(nil, days*24*60*60+seconds, 'f', -1, 64)
		}
	}
	return cell
}

// object returns a JSON object of all columns except the key.
func (r *Rows) object(cells []Cell) (text []byte, err error) {
	text = append(text, '{')
	for i, other := range r.others {
		if i > 0 {
			text = append(text, ',')
		}
		text, _ = Cell{TextCell, []byte(other.name)}.AppendJSON(text) // NewRows has checked the name
		if text, err = cells[other.at].AppendJSON(append(text, ':')); err != nil {
			return nil, fmt.Errorf("%q: %w", other.name, err)
		}
	}
	return append(text, '}'), nil
}
