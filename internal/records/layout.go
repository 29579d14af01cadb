package records

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// column is a named column.
type column struct {
	at   int
	name string
}

// PandasIndex is the name of the column in which pandas saves row numbers to Parquet.
const PandasIndex = "__index_level_0__"

// layout assigns roles to the columns of a table.
type layout struct {
	asked Options
	// The indexes of the columns with these roles; -1 if there is none.
	key, value, expires, encoding int

	expiresAs string   // the folded name of the expiry column
	encoded   bool     // all values are base64
	others    []column // the members of each value, if there is no value column
	ignored   []string // the names of the columns without a role
}

// newLayout assigns the roles and warns about the columns that it leaves out.
func newLayout(asked Options, columns []column) (layout, error) {
	l := layout{asked: asked, key: -1, value: -1, expires: -1, encoding: -1}
	seen := make(map[string]bool)
	// Names ignore case, unless that would confuse two columns.
	shadowed := func(found column, wanted string) bool {
		return folded(found.name) == folded(wanted) && found.name != wanted &&
			slices.ContainsFunc(columns, func(c column) bool { return c.name == wanted })
	}
	for _, found := range columns {
		name := folded(found.name)
		isKey := name == folded(asked.keyColumn()) && !shadowed(found, asked.keyColumn())
		isValue := asked.isValue(name) && !shadowed(found, cmp.Or(asked.ValueColumn, "value"))
		without := l
		as, err := l.take(found, isKey, isValue)
		if err != nil {
			return l, fmt.Errorf("the column %q of the header: %w", found.name, err)
		}
		if as != "" && seen[as] {
			if !asked.Accepts(Skipped) {
				return l, asked.skip("the column %q of the header is a duplicate", found.name)
			}
			l = without
			l.ignored = append(l.ignored, found.name)
		}
		seen[as] = true
	}
	if len(l.ignored) > 0 {
		asked.warnf("ignoring the columns %s", nameList(l.ignored))
	}
	for _, other := range l.others {
		asked.warnIfExpiry(other.name)
	}
	return l, nil
}

// take assigns a column its role and returns a name for the role, which must be unique; "" for
// an ignored column.
func (l *layout) take(found column, isKey, isValue bool) (as string, err error) {
	o, name := &l.asked, folded(found.name)
	if isKey {
		l.key, as = found.at, name
	}
	if isValue {
		l.value, l.encoded = found.at, name == encodedColumn
		return "value", nil
	}
	switch {
	case isKey:
	case name == EncodingColumn:
		if o.chosen() && (folded(o.keyColumn()) != "key" || folded(o.ValueColumn) != "value") {
			return "", errors.New("'manykv export' wrote this file, so import it without --key-column and --value-column")
		}
		l.encoding, as = found.at, name
	case name == PandasIndex:
		l.ignored = append(l.ignored, found.name)
	case o.chosen() && o.ValueColumn == "":
		l.others, as = append(l.others, found), "member "+found.name
	case isExpiry(name) && !o.skipsExpiry():
		l.expires = found.at
		l.expiresAs = name
		as = expiresField
	case o.chosen():
		l.ignored = append(l.ignored, found.name)
	default:
		return "", o.advise(errColumn, "to leave the others out, use --value-column value; to keep them in JSON objects, use --key-column key")
	}
	return as, nil
}

var errColumn = errors.New("want key, value or value_base64, maybe expires or ttl, and no others")

// finish completes a record that has the text of a row's key and value. cell returns the text of the row's other cells.
func (l *layout) finish(r *Record, cell func(at int) []byte) (err error) {
	if l.encoded {
		f := field{name: encodedColumn, kind: '"', text: r.Value}
		r.Value, err = f.base64()
	}
	if err == nil && l.encoding >= 0 {
		err = r.decode(string(cell(l.encoding)))
	}
	if err == nil && l.expires >= 0 {
		r.Expiry, err = l.expiry(string(cell(l.expires)))
	}
	if err != nil {
		return fmt.Errorf("key %q: %w", r.Key, err)
	}
	return nil
}

// expiry parses a cell of the expiry column. A blank one means never.
func (l *layout) expiry(text string) (time.Time, error) {
	if folded(text) == "" {
		return time.Time{}, nil
	}
	expiry, err := l.asked.parseExpiry(l.expiresAs, text)
	return expiry, l.asked.orNoExpiry(err)
}
