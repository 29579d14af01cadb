package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// fewFields is more than a single pair has in any format. An object with more fields is read as
// keys and values.
const fewFields = 50

// manyFields is the maximum number of fields of an object if the caller named columns.
const manyFields = 1000

// field is a name and its value in an object.
type field struct {
	name string
	line int
	kind byte   // first byte of the value's JSON
	text []byte // the decoded string, or another value as JSON without white space
}

// object is a JSON object being read.
type object struct {
	line    int // on which the object begins
	top     bool
	fields  []field
	twice   *field
	entries bool // its fields are keys, which are yielded one by one
	answer  bool // it is an etcd response, whose pairs have been yielded
	pairs   int  // the number of pairs in that response
}

// field returns the field with the given name, or nil.
func (o *object) field(name string) *field {
	for i := range o.fields {
		if o.fields[i].name == name {
			return &o.fields[i]
		}
	}
	return nil
}

func (o *object) has(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return o.field(name) == nil })
}

// ofPair reports whether a field has a name that pairs use, ignoring case: an invalid pair must not
// be mistaken for an object of keys and values.
func ofPair(f field) bool {
	return slices.Contains([]string{"key", "value", "value_base64"}, strings.ToLower(f.name))
}

// maybeAnswer reports whether all fields so far can belong to an etcd response.
func (o *object) maybeAnswer() bool {
	return !slices.ContainsFunc(o.fields, func(f field) bool {
		return f.name != "count" && f.name != "more" && (f.name != "header" || !bytes.Contains(f.text, []byte(`"cluster_id"`)))
	})
}

// hasOnly reports whether the object has no other fields than these.
func (o *object) hasOnly(names ...string) bool {
	return !slices.ContainsFunc(o.fields, func(f field) bool { return !slices.Contains(names, f.name) })
}

// isRedisDump reports whether the object is a line of redis-dump.
func (o *object) isRedisDump() bool {
	return o.has("key", typeField, ttlField) && o.hasOnly("db", "key", typeField, ttlField, "value", "size") &&
		(o.has("db") || slices.Contains(redisTypes, string(o.field(typeField).text)))
}

var redisTypes = []string{"string", "hash", "list", "set", "zset"}

// formatOf returns the format that an object's fields suggest.
func (r *jsonReader) formatOf(o *object) Format {
	switch {
	case o.answer, o.has("header") && o.maybeAnswer():
		return Etcd
	case o.isRedisDump(), r.format == RedisDump && o.has("key", typeField, ttlField) && r.asked.Format != "":
		return RedisDump
	case r.consul && (o.has("key", "flags") || o.has("Key", "Flags")), o.has("Key", "Flags", "ModifyIndex"):
		return Consul
	case slices.ContainsFunc(o.fields, ofPair):
		return NDJSON
	default:
		return Object
	}
}

// jsonReader reads the formats that are JSON.
type jsonReader struct {
	*reader
	fields []field
	name   []byte // memory for reading names
	db     string // Redis database of the keys
	consul bool   // the input is known to be from Consul
	// guessed: the input was detected as an etcd response, which its first pair must confirm.
	guessed bool
	entries int             // yielded so far, of an object of keys and values
	warned  map[string]bool // the names of fields that a warning has mentioned
	page    etcdPage        // the last etcd response
}

// read reads a sequence of objects or of arrays of objects.
func (r *jsonReader) read() error {
	if err := r.t.sequence(r.entry); err != nil {
		return err
	}
	return r.checkLastEtcdPage()
}

// sequence reads values and arrays of values up to the end of the input. each must read one value; top is false within an array.
func (t *text) sequence(each func(top bool) error) error {
	for {
		t.begin()
		c := t.space()
		switch seen := t.ahead(len(byteOrderMark)); {
		case bytes.HasPrefix(seen, []byte(byteOrderMark)): // another file begins here
			t.use(len(byteOrderMark))
			continue
		case len(seen) == 0, len(seen) < len(byteOrderMark) && t.broken():
			t.use(len(seen))
			return t.failure()
		}
		var err error
		if c == '[' {
			err = t.elements(func(int) error { return each(false) })
		} else {
			err = each(true)
		}
		if err != nil {
			return err
		}
	}
}

// entry reads an object, or null, which get-many prints for a missing key.
func (r *jsonReader) entry(top bool) error {
	r.t.begin()
	c := r.t.space()
	if c == '{' {
		return r.object(top)
	}
	line := r.t.line
	found, err := r.t.compact(nil, 1)
	if err == nil && string(found) != "null" {
		err = r.t.errorAt(line, `got %.40s, want a pair like {"key":"k","value":"v"}`, found)
	}
	return err
}

func (r *jsonReader) object(top bool) error {
	o := object{line: r.t.line, top: top, fields: r.fields[:0], entries: r.format == Object}
	if err := r.t.members(func(int) error { return r.member(&o) }); err != nil {
		return err
	}
	r.fields = o.fields
	format := r.formatOf(&o)
	if r.asked.chosen() {
		format = NDJSON
	}
	if o.entries || format == Object && top && r.format == "" {
		return r.onlyEntries(&o)
	}
	switch {
	case r.format == Etcd && !top:
		format = Etcd
	case format == Object:
		format = NDJSON // for an object without a key
	}
	if r.format == "" {
		r.format = format
	}
	if format != r.format {
		return r.t.errorAt(o.line, "got an object of the format %s, want the format %s", format, r.format)
	}
	if format == Etcd && top {
		return r.endEtcdPage(&o)
	}
	if o.twice != nil {
		return r.t.errorAt(o.twice.line, "duplicate field %q in an object", o.twice.name)
	}
	record, err := r.record(&o)
	if err != nil {
		return r.asked.omit(r.t.errorAt(o.line, "%w", err))
	}
	return r.give(record, top && format == NDJSON)
}

// record converts an object to a pair with its type and expiry.
func (r *jsonReader) record(o *object) (Record, error) {
	key, value, err := r.pair(o)
	if err != nil {
		return Record{}, err
	}
	expiry, err := r.expiry(o)
	if err != nil {
		return Record{}, fmt.Errorf("key %q: %w", key, err)
	}
	record := Record{Key: key, Value: value, Type: r.typeOf(o), Expiry: expiry, Line: o.line, Metadata: r.hasMetadata(o)}
	if record.Metadata {
		if err := r.asked.Refuse(Lossy, "key %q has metadata or flags, which a pair cannot store", key); err != nil {
			return Record{}, err
		}
	}
	record.Relative = !expiry.IsZero() && r.asked.ExpiryAs != ExpiryAsDate && slices.ContainsFunc(o.fields, func(f field) bool {
		return f.kind != 'n' && (f.name == ttlField || f.name == expirationTTLField)
	})
	return record, nil
}

// member reads a name and its value.
func (r *jsonReader) member(o *object) error {
	if o.entries {
		r.t.begin()
	}
	r.t.space()
	f := field{line: r.t.line}
	name, err := r.t.name(r.name[:0])
	r.name = name
	if err != nil {
		return err
	}
	f.name, f.kind = string(name), r.t.space()
	if f.name == "kvs" && f.kind == '[' && o.top && o.maybeAnswer() && (r.format == "" || r.format == Etcd) {
		r.guessed = r.guessed || r.format == ""
		o.answer = true
		r.format = Etcd
		r.fields = nil // o has the fields
		return r.etcdPairs(o)
	}
	if err := r.t.value(&f); err != nil {
		if o.top && f.kind == '[' && r.asked.Format == "" && !ofPair(f) && errors.Is(err, errLongValue) {
			return fmt.Errorf("%w; %s", err, wrapped{path: jqField(f.name)}.advice())
		}
		return err
	}
	if len(r.t.rest()) == 0 {
		return nil // a number may lack digits, so drop it; the caller reports the missing '}'
	}
	if o.entries {
		return r.giveEntry(&f)
	}
	if o.twice == nil && o.has(f.name) {
		o.twice = new(f) // a copy, or every field would be allocated
	}
	limit := fewFields
	if r.asked.chosen() {
		limit = manyFields
	}
	o.fields = append(o.fields, f)
	if len(o.fields) <= limit {
		return nil
	}
	if !o.top || r.format != "" || r.formatOf(o) != Object {
		err := fmt.Errorf("an object with more than %d fields is not a pair", limit)
		if !r.asked.chosen() {
			err = r.asked.advise(err, "to store it as a value, use --key-column NAME")
		}
		return r.t.errorAt(o.line, "%w", err)
	}
	o.entries = true
	return r.giveEntries(o)
}

// name reads the name of a field, which it appends to dst, and the colon.
func (t *text) name(dst []byte) ([]byte, error) {
	dst, err := t.quoted(dst, false)
	if err != nil {
		return nil, err
	}
	return dst, t.expect(':', "after a name")
}

// value reads the value of a field.
func (t *text) value(f *field) (err error) {
	f.kind = t.space()
	if f.kind == '"' {
		f.text, err = t.quoted(nil, false)
	} else {
		f.text, err = t.compact(nil, 1)
	}
	return err
}

// onlyEntries yields the keys and values of an object that is the whole file. Several
// such objects would repeat the same keys.
func (r *jsonReader) onlyEntries(o *object) error {
	r.t.space()
	if len(r.t.rest()) > 0 {
		return r.t.errorAt(o.line, `no "key" in an object that is not the whole input; want pairs like {"key":"k","value":"v"}, or one object of keys and values%s`, r.asked.orColumn())
	}
	if err := r.t.failure(); err != nil || o.entries {
		return err
	}
	if o.has("apiVersion", "kind") {
		return r.t.errorAt(o.line, "a Kubernetes object; jq .data FILE prints the pairs of a ConfigMap, and with --format %s every field is a key", Object)
	}
	if err := r.checkWrapper(o); err != nil {
		return err
	}
	return r.giveEntries(o)
}

func (r *jsonReader) giveEntries(o *object) error {
	for i := range o.fields {
		if err := r.giveEntry(&o.fields[i]); err != nil {
			return err
		}
	}
	return nil
}

// isRedisEntry reports whether a field's value is an object of a Redis type, a value and perhaps an expiry.
func (f *field) isRedisEntry() bool {
	var entry struct {
		Type                 string
		Value, TTL, ExpireAt json.RawMessage
	}
	d := json.NewDecoder(bytes.NewReader(f.text))
	d.DisallowUnknownFields()
	return f.kind == '{' && d.Decode(&entry) == nil && entry.Value != nil &&
		slices.Contains(redisTypes, entry.Type)
}

func (r *jsonReader) giveEntry(f *field) error {
	if f.kind == 'n' {
		return r.asked.omit(r.t.errorAt(f.line, "%w", r.asked.skip("%q: %w", f.name, errNull)))
	}
	r.entries++
	if r.entries == 1 && r.asked.Format == "" && f.isRedisEntry() {
		return r.t.errorAt(f.line, "%q looks like a key with its Redis type, as redis-dump-load writes it: "+
			"import the output of jq -c 'to_entries[] | {key, ttl: -1} + .value' FILE, or use --format %s to store these objects as values", f.name, Object)
	}
	return r.give(Record{Key: f.name, Value: f.text, Line: f.line}, false)
}
