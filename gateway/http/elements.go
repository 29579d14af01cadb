package httpapi

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// All JSON bodies go through records.Elements, so that every route accepts the same forms. encoding/json would replace
// invalid characters in keys, hold the whole body, and report neither the element nor its line.

// compressed has the magic numbers of gzip and zstd. A few compressed bytes could expand to any size.
var compressed = [][]byte{{0x1f, 0x8b}, {0x28, 0xb5, 0x2f, 0xfd}}

// declaration is what Content-Type says about a body.
type declaration int

const (
	declaredOther declaration = iota // no help, because curl sends the type of a form by default, and fetch that of text
	declaredJSON
	declaredJSONLines
)

// declared returns what the request declares its body to be.
func (c *request) declared() declaration {
	mediaType, _, _ := strings.Cut(strings.ToLower(c.r.Header.Get("Content-Type")), ";")
	mediaType, _, _ = strings.Cut(mediaType, ",") // fetch joins the values of a header that is set twice
	mediaType = strings.TrimSpace(mediaType)
	switch {
	case strings.HasSuffix(mediaType, "/json"), strings.HasSuffix(mediaType, "+json"), strings.HasSuffix(mediaType, "/x-json"):
		return declaredJSON
	case strings.Contains(mediaType, "json"): // x-ndjson, jsonl and others, of which none is registered
		return declaredJSONLines
	}
	return declaredOther
}

// open starts reading a body of elements.
func (b *body) open() (io.Reader, error) {
	in := bufio.NewReader(b)
	head, err := in.Peek(4)
	switch {
	case len(head) == 0 && errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%w: the body is empty", kv.ErrInvalid)
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case slices.ContainsFunc(compressed, func(magic []byte) bool { return bytes.HasPrefix(head, magic) }):
		return nil, newProblem(http.StatusUnsupportedMediaType, "invalid", "the body is compressed: send it uncompressed")
	}
	return in, nil
}

// each calls use for every element of the body, and returns the first error with the element's position. keyLines allows
// a key on each line, unless that contradicts Content-Type: a list that was encoded twice, or not at all, would be one key.
func (b *body) each(keyLines bool, use func(e *records.Element) error) error {
	in, err := b.open()
	if err != nil {
		return err
	}
	declared := b.c.declared()
	for e, err := range records.Elements(in, keyLines && declared != declaredJSON) {
		if err == nil && e.Unquoted && declared != declaredOther {
			err = e.Wrap(errors.New("got a key without quotes"))
		}
		if err != nil && keyLines && declared != declaredOther {
			err = fmt.Errorf(`%w; Content-Type declares JSON, so send a list such as ["a","b"], encoded once`, err)
		}
		if err != nil {
			return b.explain(err)
		}
		if err := use(e); err != nil {
			return b.explain(e.Wrap(err))
		}
	}
	return nil
}

// explain returns the error for a body that could not be parsed. If receiving it failed, that is the
// cause, whatever the parser made of the truncated text.
func (b *body) explain(err error) error {
	switch {
	case b.err != nil && !errors.Is(b.err, io.EOF):
		return b.err
	case errors.Is(err, kv.ErrTooLarge), errors.Is(err, kv.ErrInvalid):
		return err
	}
	return fmt.Errorf("%w: %w", kv.ErrInvalid, err)
}

// keyList has the keys of a body, each after its length. As strings, short keys would take many times the body's share
// of the memory budget.
type keyList struct {
	packed []byte
	count  int
}

// nullKey stands for a null in a list of keys. It is not UTF-8, so no key equals it.
const nullKey = "\xff"

// keys reads and checks all keys of a body. It skips nulls, but with keepNulls, those in an array become nullKey, so that
// the results stay aligned with the array.
func (b *body) keys(keepNulls bool) (list keyList, err error) {
	err = b.each(true, func(e *records.Element) error {
		if e.Null {
			if keepNulls && e.InArray {
				list.add(nullKey)
			}
			return nil
		}
		key, err := e.Key()
		if err != nil {
			return err
		}
		if err := b.c.refuseVersion(e); err != nil {
			return err
		}
		list.add(key)
		return b.c.h.cfg.Limits.CheckKey(key)
	})
	return list, err
}

func (l *keyList) add(key string) {
	l.packed = append(binary.AppendUvarint(l.packed, uint64(len(key))), key...)
	l.count++
}

// chunks yields the keys in order, at most n at a time.
func (l *keyList) chunks(n int) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		rest := l.packed
		for left := l.count; left > 0; left -= n {
			keys := make([]string, min(left, n))
			for i := range keys {
				size, at := binary.Uvarint(rest)
				end := at + int(size)
				keys[i], rest = string(rest[at:end]), rest[end:]
			}
			if !yield(keys) {
				return
			}
		}
	}
}

// readObjects reads a body of at most limit objects, and converts each with parse. Object is the type of the elements in
// the table of routes. If the operation has a result for each key, null is refused, because skipping it would shift the results.
func readObjects[Object, Item any](b *body, limit int, parse func(*Object) (key string, item Item, err error)) (keys []string, items []Item, err error) {
	names := fieldNames(reflect.TypeFor[Object]())
	err = b.each(false, func(e *records.Element) error {
		if e.Null && !e.InArray && !b.c.operation.perKey {
			return nil
		}
		if len(items) == limit { // elements take far more memory than their text
			return fmt.Errorf("%w: this request may have at most %d", kv.ErrTooLarge, limit)
		}
		var object Object
		if err := decode(e, reflect.ValueOf(&object).Elem(), names); err != nil {
			return err
		}
		key, item, err := parse(&object)
		if err != nil {
			return err
		}
		keys, items = append(keys, key), append(items, item)
		return b.c.h.cfg.Limits.CheckKey(key)
	})
	return keys, items, err
}

// fieldNames returns the JSON names of a struct's fields.
func fieldNames(t reflect.Type) []string {
	names := make([]string, t.NumField())
	for i := range names {
		names[i], _, _ = strings.Cut(t.Field(i).Tag.Get("json"), ",")
	}
	return names
}

// decode sets the fields of a struct from an element. Like encoding/json, it ignores the case of names, and treats null
// as an absent field.
func decode(e *records.Element, into reflect.Value, names []string) error {
	fields, err := e.Fields()
	if err != nil {
		return err
	}
	nullValue := false
	for _, f := range fields {
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, f.Name) })
		if i < 0 {
			return fmt.Errorf("unknown field %.40q, want %s", f.Name, strings.Join(names, ", "))
		}
		if isNull(f) {
			nullValue = nullValue || names[i] == "value"
			continue
		}
		f.Name = names[i]
		if want := setField(into.Field(i), f); want != "" {
			return fmt.Errorf("%q is %s, want %s", f.Name, shown(f), want)
		}
	}

	// Without its value, such a change would only check the key or set its TTL, and succeed.
	if q, ok := into.Addr().Interface().(*Change); ok && nullValue && q.Base64 == nil && !q.Delete {
		return errors.New(`null is not a value: leave "value" out, or write "" for an empty one`)
	}
	return nil
}

func isNull(f records.Field) bool { return !f.Quoted && string(f.Text) == "null" }

// shown returns the beginning of a field's value for an error.
func shown(f records.Field) string {
	if f.Quoted {
		return fmt.Sprintf("%.40q", f.Text)
	}
	return fmt.Sprintf("%.40s", f.Text)
}

// setField sets a field of a struct. If the value does not fit, it returns a description of the values that do. Numbers may
// be strings, because some JSON libraries round those with 15 digits or more.
func setField(to reflect.Value, f records.Field) (want string) {
	text := string(f.Text)
	var value any
	var err error
	switch to.Interface().(type) {
	case *string:
		if !f.Quoted && f.Name != "value" { // any other JSON value is stored as its text
			return "text in quotes"
		}
		value = &text
	case bool:
		if text != "true" && text != "false" {
			return "true or false"
		}
		value = text == "true"
	case *uint64:
		n := new(uint64)
		*n, err = strconv.ParseUint(text, 10, 64)
		value, want = n, "a version with all its digits, as a number or a string"
	case *int64:
		n := new(int64)
		*n, err = strconv.ParseInt(text, 10, 64)
		value, want = n, "an integer of 64 bits"
	case *float64:
		n := new(float64)
		*n, err = strconv.ParseFloat(text, 64)
		value, want = n, "a number"
	default: // only a bug in our own types leads here
		panic(fmt.Sprintf("httpapi: cannot decode a %s", to.Type()))
	}
	if err != nil {
		return want
	}
	to.Set(reflect.ValueOf(value))
	return ""
}
