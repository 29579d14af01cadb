package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// Element is one element of a batch: an object, a key, or null. It is valid until the next one is read.
type Element struct {
	Number  int  // its position, from 1
	Null    bool // get-many prints null for a missing key
	InArray bool
	// Unquoted is set for a line with a plain key, which is not JSON.
	Unquoted bool

	isKey  bool
	key    string
	object object // has the line of any element
}

// Field is a field of an element.
type Field struct {
	Name   string
	Text   []byte // the decoded string, or another value as JSON without white space
	Quoted bool   // the value is a string
}

// Elements yields the elements of a batch, and stops at the first error. The input is uncompressed UTF-8 or UTF-16,
// with any sequence of objects, nulls and arrays. Arrays may also contain keys. With keyLines, input that does not
// begin like such a sequence has one key per line, as KeyLine writes it.
func Elements(r io.Reader, keyLines bool) iter.Seq2[*Element, error] {
	return func(yield func(*Element, error) bool) {
		t, err := openUncompressed(r)
		if err != nil {
			yield(nil, err)
			return
		}
		t.short = true
		elements := elementReader{t: t, yield: yield}
		if keyLines && t.startsWithKey() {
			err = elements.lines()
		} else {
			err = t.sequence(elements.value)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, fmt.Errorf("element %d, %w", max(elements.current.Number, 1), err))
		}
	}
}

type elementReader struct {
	t       *text
	yield   func(*Element, error) bool
	current Element
	name    []byte // memory for reading names
}

// next begins an element.
func (r *elementReader) next() *Element {
	r.t.begin()
	r.current = Element{Number: r.current.Number + 1, object: object{line: r.t.line, fields: r.current.object.fields[:0]}}
	return &r.current
}

func (r *elementReader) give() error {
	if !r.yield(&r.current, nil) {
		return errStopped
	}
	return nil
}

// value reads an element in JSON.
func (r *elementReader) value(top bool) error {
	first := r.t.space()
	e := r.next()
	e.InArray = !top
	if first == '{' {
		if err := r.t.members(r.member); err != nil {
			return err
		}
		return r.give()
	}
	var f field
	if err := r.t.value(&f); err != nil {
		return err
	}
	switch {
	case f.kind == 'n':
		e.Null = true
	case f.kind == '"' && !top:
		e.isKey, e.key = true, string(f.text)
	default:
		return r.t.errorAt(e.object.line, "got %.40s, want an object, or a key in quotes within an array", f.text)
	}
	return r.give()
}

// member reads a field of the current element.
func (r *elementReader) member(i int) (err error) {
	o := &r.current.object
	if i == fewFields {
		return r.t.errorAt(o.line, "an object with more than %d fields", fewFields)
	}
	if r.name, err = r.t.name(r.name[:0]); err != nil {
		return err
	}
	f := field{name: string(r.name), line: r.t.line}
	if slices.ContainsFunc(o.fields, func(earlier field) bool { return strings.EqualFold(earlier.name, f.name) }) {
		return r.t.errorf("duplicate field %.40q in an object", f.name)
	}
	if err := r.t.value(&f); err != nil {
		return err
	}
	o.fields = append(o.fields, f)
	return nil
}

// lines reads one key per line.
func (r *elementReader) lines() error {
	for {
		e := r.next()
		line, ok, err := r.t.nextLine()
		if err != nil || !ok {
			return err
		}
		line = bytes.TrimPrefix(line, []byte(byteOrderMark))
		if len(bytes.TrimSpace(line)) == 0 {
			e.Number--
			continue
		}
		e.isKey, e.Unquoted = true, line[0] != '"'
		if e.key, err = parseKey(line); err != nil {
			return r.t.errorAt(e.object.line, "%w", err)
		}
		if err := r.give(); err != nil {
			return err
		}
	}
}

// startsWithKey skips blank lines, and reports whether the next line is a key instead of the beginning of JSON elements.
func (t *text) startsWithKey() bool {
	for {
		t.begin()
		line, size := t.aheadLine()
		line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte(byteOrderMark)))
		switch {
		case size >= readSize && bytes.HasPrefix(line, []byte("{")): // the line may be cut within a null
			return false
		case len(line) > 0:
			return line[0] != '[' && !startsObjects(line)
		case size == 0:
			return false
		}
		t.use(size)
	}
}

// aheadLine returns the next line without consuming it, and its size with the line break. It cuts a line after readSize
// bytes, which is longer than any key.
func (t *text) aheadLine() (line []byte, size int) {
	for searched := 0; ; {
		seen := t.ahead(searched + 1)
		if i := bytes.IndexAny(seen[searched:], "\r\n"); i >= 0 {
			return seen[:searched+i], searched + i + 1
		}
		if len(seen) == searched || len(seen) >= readSize {
			return seen, len(seen)
		}
		searched = len(seen)
	}
}

// startsObjects reports whether a line consists of JSON objects, arrays and nulls, of which the last may be incomplete.
// Keys with hash tags, such as {ann}name and {"id":1}name, do not.
func startsObjects(line []byte) bool {
	for d := json.NewDecoder(bytes.NewReader(line)); ; {
		rest := bytes.TrimSpace(line[d.InputOffset():])
		if len(rest) == 0 {
			return true
		}
		if rest[0] != '{' && rest[0] != '[' && !bytes.HasPrefix(rest, []byte("null")) {
			return false
		}
		if err := d.Decode(new(json.RawMessage)); err != nil {
			return errors.Is(err, io.ErrUnexpectedEOF)
		}
	}
}

// Wrap adds the element's position to an error about it.
func (e *Element) Wrap(err error) error {
	return fmt.Errorf("element %d, line %d: %w", e.Number, e.object.line, err)
}

// Fields returns the fields of an element that must be an object.
func (e *Element) Fields() ([]Field, error) {
	if err := e.wantObject("an object"); err != nil {
		return nil, err
	}
	fields := make([]Field, len(e.object.fields))
	for i, f := range e.object.fields {
		fields[i] = Field{Name: f.name, Text: f.text, Quoted: f.kind == '"'}
	}
	return fields, nil
}

func (e *Element) wantObject(want string) error {
	switch {
	case e.Null:
		return fmt.Errorf("got null, want %s", want)
	case e.isKey:
		return fmt.Errorf("got %.40q, want %s", e.key, want)
	}
	return nil
}

// Key returns the key of an element that is a key, an object with only a key, or a pair.
func (e *Element) Key() (string, error) {
	if e.isKey {
		return e.key, nil
	}
	if fields := e.object.fields; len(fields) == 1 && strings.EqualFold(fields[0].name, "key") {
		return fields[0].string()
	}
	record, err := e.Pair()
	return record.Key, err
}

// Version returns the version that get-many has added to a pair, as a number or a string; nil if there is none.
func (e *Element) Version() (*uint64, error) {
	for _, f := range e.object.fields {
		if !strings.EqualFold(f.name, "version") || f.kind == 'n' {
			continue
		}
		version, err := strconv.ParseUint(string(f.text), 10, 64)
		if err != nil {
			return nil, fmt.Errorf(`"version" is %.40s, want a version with all its digits, as a number or a string`, f.text)
		}
		return &version, nil
	}
	return nil, nil
}

// pairFields are the fields of a pair in manykv's own format.
var pairFields = []string{"key", "value", encodedColumn, ttlField, expiresField, "version", typeField, hashField, encodedHashField}

// Pair returns the pair of an element in the format NDJSON. It ignores the case of the fields' names.
func (e *Element) Pair() (Record, error) {
	if err := e.wantObject(`a pair like {"key":"k","value":"v"}`); err != nil {
		return Record{}, err
	}
	for i := range e.object.fields {
		f := &e.object.fields[i]
		if lower := strings.ToLower(f.name); lower != f.name && slices.Contains(pairFields, lower) {
			f.name = lower
		}
	}
	r := jsonReader{reader: &reader{format: NDJSON, asked: Options{Format: NDJSON, NoFlags: true}}}
	return r.record(&e.object)
}
