package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// chosen reports whether the caller named columns.
func (o *Options) chosen() bool { return o.KeyColumn != "" || o.ValueColumn != "" }

// keyColumn returns the name of the key column.
func (o *Options) keyColumn() string { return cmp.Or(o.KeyColumn, "key") }

// isValue reports whether the column with a folded name has the values.
func (o *Options) isValue(name string) bool {
	if o.chosen() {
		return o.ValueColumn != "" && name == folded(o.ValueColumn)
	}
	return name == "value" || name == encodedColumn
}

// Needs reports whether a column with this name would have the keys or the values.
func (o *Options) Needs(name string) bool {
	return folded(name) == folded(o.keyColumn()) || o.isValue(folded(name))
}

// missingColumn returns the error about a table that has these columns, but not the wanted ones.
func (o *Options) missingColumn(names []string) error {
	missing := o.keyColumn()
	hasKey := slices.ContainsFunc(names, func(name string) bool { return folded(name) == folded(missing) })
	switch {
	case !o.chosen():
		return fmt.Errorf("columns %s: want key and value%s", nameList(names), o.orColumn())
	case hasKey:
		missing = o.ValueColumn
	case o.KeyColumn == "":
		return fmt.Errorf("no column %q, and no --key-column NAME; the columns are %s", missing, nameList(names))
	}
	return fmt.Errorf("no column %q; the columns are %s", missing, nameList(names))
}

// Check returns an error if the options contradict each other.
func (o Options) Check() error {
	if o.describesTable() && o.Format != "" && o.Format != CSV {
		return fmt.Errorf("--columns, --row-names and --separator are for the format %s, not for %s", CSV, o.Format)
	}
	if o.Columns != nil && o.RowNames {
		return errors.New("--row-names is for a table with a header, and --columns for one without")
	}
	if o.chosen() && o.Format != "" && o.Format != NDJSON && o.Format != CSV && o.Format != Parquet {
		return fmt.Errorf("--key-column and --value-column: the format %s has no columns to choose, want %s, %s or %s", o.Format, CSV, Parquet, NDJSON)
	}
	return nil
}

// describesTable reports whether the caller has said how a table of text is laid out.
func (o *Options) describesTable() bool { return o.Columns != nil || o.RowNames || o.Separator != 0 }

// format returns the format given, or the one that other options imply; "" if neither.
func (o *Options) format(isJSON bool) Format {
	switch {
	case o.describesTable():
		return CSV
	case o.Format != "" || !o.chosen():
		return o.Format
	case isJSON:
		return NDJSON
	default:
		return CSV
	}
}

// orColumn ends an error about missing columns. Commands that read keys only have no
// flags for columns.
func (o *Options) orColumn() string {
	if o.keysOnly {
		return ""
	}
	return ", or --key-column NAME"
}

// folded normalizes a column's name for comparison.
func folded(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

// jsonObject builds the JSON text of an object.
type jsonObject struct {
	bytes.Buffer
	text *json.Encoder
}

func newJSONObject() *jsonObject {
	o := &jsonObject{}
	o.text = json.NewEncoder(o)
	o.text.SetEscapeHTML(false)
	return o
}

// name starts a field.
func (o *jsonObject) name(name string) {
	if o.Len() == 0 {
		o.WriteByte('{')
	} else {
		o.WriteByte(',')
	}
	o.string(name)
	o.WriteByte(':')
}

func (o *jsonObject) string(text string) {
	_ = o.text.Encode(text) // cannot fail: a string is written to memory
	o.Truncate(o.Len() - 1) // the line's end
}

// end returns the complete object.
func (o *jsonObject) end() []byte {
	if o.Len() == 0 {
		o.WriteByte('{')
	}
	o.WriteByte('}')
	return o.Bytes()
}

// mongoID matches the objects in which MongoDB's Extended JSON wraps an ID.
var mongoID = regexp.MustCompile(`^\{"\$(?:oid|uuid|numberLong|numberInt)":"([-\w]+)"\}$`)

// chosenPair converts an object to a pair when the caller named fields.
func (r *jsonReader) chosenPair(o *object) (string, []byte, error) {
	key, err := o.named(r.asked.keyColumn())
	if err != nil {
		if w := findWrapped(o.fields, 1, false); o.top && w.path != "" {
			err = fmt.Errorf("%w; %s", err, w.advice())
		}
		return "", nil, r.asked.skip("%w", err)
	}
	name := key.text
	if strings.IndexByte("{[n", key.kind) >= 0 {
		id := mongoID.FindSubmatch(name)
		if id == nil {
			return "", nil, r.asked.skip("%q is %.40s, want text, a number, true or false", key.name, key.text)
		}
		name = id[1]
	}
	if r.asked.ValueColumn != "" {
		value, err := r.chosenValue(o, key)
		return string(name), value, err
	}
	others := newJSONObject()
	for i := range o.fields {
		f := &o.fields[i]
		if f == key {
			continue
		}
		if isExpiry(folded(f.name)) && r.firstWarning(f.name) {
			r.asked.warnIfExpiry(f.name)
		}
		others.name(f.name)
		if f.kind == '"' {
			others.string(string(f.text))
		} else {
			others.Write(f.text)
		}
	}
	return string(name), others.end(), nil
}

// chosenValue returns the value in the field that the caller named, and warns about the fields that it leaves out.
func (r *jsonReader) chosenValue(o *object, key *field) ([]byte, error) {
	value, err := o.named(r.asked.ValueColumn)
	if err != nil {
		return nil, r.asked.skip("%w", err)
	}
	if value.kind == 'n' {
		return nil, r.asked.skip("%q: %w", value.name, errNull)
	}
	encoded := folded(value.name) == encodedColumn
	var ignored []string
	for i := range o.fields {
		switch f := &o.fields[i]; {
		case f == key, f == value, r.setsExpiry(f):
		case f.name == base64Field && value.name == "value" && (f.kind == 't' || f.kind == 'f'): // as in Workers KV
			encoded = f.kind == 't'
		case r.firstWarning(f.name):
			ignored = append(ignored, f.name)
		}
	}
	if len(ignored) > 0 {
		r.asked.warnf("line %d: ignoring the fields %s", o.line, nameList(ignored))
	}
	if encoded {
		return value.base64()
	}
	return value.text, nil
}

// firstWarning reports whether a warning should mention a field: once, and only for the first few names.
func (r *jsonReader) firstWarning(name string) bool {
	if r.warned[name] || len(r.warned) > maxListed {
		return false
	}
	if r.warned == nil {
		r.warned = make(map[string]bool)
	}
	r.warned[name] = true
	return true
}

// named returns the field with the given name, ignoring case unless one matches exactly.
func (o *object) named(name string) (found *field, err error) {
	if exact := o.field(name); exact != nil {
		return exact, nil
	}
	for i := range o.fields {
		switch f := &o.fields[i]; {
		case folded(f.name) != folded(name):
		case found != nil:
			return nil, fmt.Errorf("the fields %q and %q have the same name: want one", found.name, f.name)
		default:
			found = f
		}
	}
	switch {
	case found == nil && len(o.fields) == 0:
		return nil, errors.New("an object without fields")
	case found == nil:
		return nil, fmt.Errorf("no field %q; the fields are %s", name, nameList(o.names()))
	}
	return found, nil
}

func (o *object) names() (names []string) {
	for i := range o.fields {
		names = append(names, o.fields[i].name)
	}
	return names
}
