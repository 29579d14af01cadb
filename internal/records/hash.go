package records

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// The fields of an object that describes a hash.
const (
	typeField        = "type"
	hashField        = "fields"
	encodedHashField = "fields_base64"
)

// setHash sets the type and the fields of a hash. It returns false, and sets only the type, if the value is
// malformed. Such a line cannot be imported.
func (c *Content) setHash(value []byte) bool {
	c.Type = kv.TypeHash.String()
	fields, err := kv.DecodeHash(value)
	if err != nil {
		return false
	}
	if utf8.Valid(value) { // then every name and value is, because ASCII separates them
		// Escapes can make the text too long to be read again, which base64 never is.
		if text := objectOf(fields, func(b []byte) string { return string(b) }); len(text) <= MaxText {
			c.Fields = text
			return true
		}
	}
	c.FieldsBase64 = objectOf(fields, base64.StdEncoding.EncodeToString)
	return true
}

func objectOf(fields []kv.Field, text func([]byte) string) []byte {
	o := newJSONObject()
	for _, f := range fields {
		o.name(text(f.Name))
		o.string(text(f.Value))
	}
	return o.end()
}

// isHash reports whether an object in manykv's own format has the fields of a hash instead of a value.
func (o *object) isHash() bool {
	return (o.has(hashField) || o.has(encodedHashField)) && !o.has("value") && !o.has(encodedColumn)
}

// plainHash returns the value of an object for which isHash is true.
func (o *object) plainHash() ([]byte, error) {
	if kind := o.field(typeField); kind != nil && string(kind.text) != kv.TypeHash.String() {
		return nil, fmt.Errorf(`%q is %.40q, want "hash" for a pair with fields`, typeField, kind.text)
	}
	f, encoded := o.field(hashField), o.field(encodedHashField)
	if encoded != nil {
		if f != nil {
			return nil, fmt.Errorf("want either %q or %q", hashField, encodedHashField)
		}
		f = encoded
	}
	fields, err := f.hash(encoded != nil)
	return kv.AppendHash(nil, fields), err
}

// hash returns the fields of the hash that a JSON object describes, in order.
func (f *field) hash(encoded bool) (fields []kv.Field, err error) {
	if f.kind != '{' || len(f.text) == len("{}") {
		return nil, fmt.Errorf("%q is %.40s, want an object with at least one field of a hash", f.name, f.text)
	}
	t, names := lineText(f.text, f.line), make(map[string]bool)
	var wrong error // without a line, which the caller adds
	err = t.members(func(int) error {
		var one field
		name, err := t.name(nil)
		if err == nil {
			one.name = string(name)
			err = t.value(&one)
		}
		if err != nil {
			return err
		}
		var next kv.Field
		next, wrong = one.ofHash(encoded)
		if wrong == nil && names[string(next.Name)] {
			wrong = fmt.Errorf("duplicate field %.40q in a hash", one.name)
		}
		names[string(next.Name)], fields = true, append(fields, next)
		return wrong
	})
	return fields, cmp.Or(wrong, err)
}

// ofHash converts a field of a JSON object to a field of a hash.
func (f *field) ofHash(encoded bool) (out kv.Field, err error) {
	switch {
	case f.kind == 'n':
		return out, fmt.Errorf(`field %.40q of a hash is null: leave it out, or write "" for an empty value`, f.name)
	case !encoded:
		return kv.Field{Name: []byte(f.name), Value: f.text}, nil
	}
	if out.Name, err = base64.StdEncoding.DecodeString(f.name); err != nil {
		return out, fmt.Errorf("the name %.40q in %q is not base64", f.name, encodedHashField)
	}
	out.Value, err = f.base64()
	return out, err
}

// dumpedHash returns the value of a hash in a line of redis-dump, whose size counts all names and values.
func dumpedHash(value, size *field) ([]byte, error) {
	fields, err := value.hash(false)
	if err != nil {
		return nil, err
	}
	var all []byte
	for _, f := range fields {
		all = append(append(all, f.Name...), f.Value...)
	}
	if size != nil && !sizeIs(all, size.text) {
		return nil, fmt.Errorf("the hash does not have the given size, %s", size.text)
	}
	return kv.AppendHash(nil, fields), nil
}
