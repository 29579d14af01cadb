package records

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// errNull is the error about a JSON null as a value.
var errNull = errors.New(`null is not a value, unlike ""`)

// pair converts an object to a pair.
func (r *jsonReader) pair(o *object) (key string, value []byte, err error) {
	if r.asked.chosen() {
		return r.chosenPair(o)
	}
	switch r.format {
	case Consul:
		return consulPair(o)
	case RedisDump:
		return r.redisPair(o)
	case Etcd:
		return r.etcdPair(o)
	default:
		return r.plainPair(o)
	}
}

// typeOf returns the type of the value that pair has returned for an object.
func (r *jsonReader) typeOf(o *object) kv.Type {
	plain := r.format == NDJSON && !r.asked.chosen() && o.isHash()
	if plain || r.format == RedisDump && string(o.field(typeField).text) == kv.TypeHash.String() {
		return kv.TypeHash
	}
	return kv.TypeString
}

// plainPair converts an object in manykv's own format or that of Workers KV. By default it ignores
// the version that `get --with-version` adds. For the other fields see expiry and hasMetadata.
func (r *jsonReader) plainPair(o *object) (string, []byte, error) {
	var key, text, encoded *field
	isBase64, isHash := false, o.isHash()
	for i := range o.fields {
		switch f := &o.fields[i]; {
		case f.name == "key":
			key = f
		case f.name == "value":
			text = f
		case f.name == encodedColumn:
			encoded = f
		case f.name == "version" && r.asked.RefuseVersions:
			return "", nil, errors.New(`this command cannot check a "version"; 'manykv cas' does, and 'manykv import' ignores it`)
		case f.name == "version", f.name == expiresField, f.name == ttlField:
		case isHash && (f.name == typeField || f.name == hashField || f.name == encodedHashField):
		case r.asked.Format == NDJSON || !slices.Contains(workersFields, f.name):
			return "", nil, r.unknown(o, f)
		case f.name == base64Field:
			isBase64 = f.kind == 't'
			if !isBase64 && f.kind != 'f' && f.kind != 'n' {
				return "", nil, fmt.Errorf("%q is %.40s, want true or false", f.name, f.text)
			}
		}
	}
	if isBase64 && encoded == nil {
		text, encoded = nil, text
	}
	switch {
	case key == nil:
		return "", nil, r.asked.skip(`no "key"`)
	case !isHash && (text == nil) == (encoded == nil):
		return "", nil, r.asked.skip(`want either "value" or "value_base64"`)
	}
	name, err := key.string()
	switch {
	case key.kind == 'n':
		return "", nil, r.asked.skip("%w", err)
	case err != nil:
		return "", nil, r.asked.advise(err, "to take a number as a key, use --value-column value")
	}
	if isHash {
		value, err := o.plainHash()
		return name, value, err
	}
	if encoded != nil {
		value, err := encoded.base64()
		return name, value, err
	}
	if text.kind == 'n' {
		return "", nil, r.asked.skip(`"value": %w`, errNull)
	}
	return name, text.text, nil
}

// The fields of Workers KV that manykv's own format does not have; for two more see parseExpiry.
const (
	base64Field   = "base64" // whether the value is
	metadataField = "metadata"
)

var workersFields = []string{expirationField, expirationTTLField, base64Field, metadataField}

// unknown returns the error about a field that pairs do not have.
func (r *jsonReader) unknown(o *object, f *field) error {
	err := fmt.Errorf(`unknown field %q, want "key" and "value" or "value_base64"`, f.name)
	key, _ := o.named("key") // nil if there is none
	value, _ := o.named("value")
	encoded, _ := o.named(encodedColumn)
	value = cmp.Or(value, encoded)
	if key != nil && value != nil {
		err = r.asked.advise(err, "to leave other fields out, use --value-column %s", value.name)
	} else {
		err = r.asked.advise(err, "to store the fields %s as objects, use --key-column NAME", nameList(o.names()))
	}

	switch {
	case o.has("key", "flags", "value"), o.has("Key", "Flags", "Value"):
		return r.asked.advise(err, "if the values are in base64, as from Consul, use --format %s", Consul)
	case o.top:
		return r.asked.advise(err, "if this is the only object, --format %s makes every field a key", Object)
	}
	return err
}

// hasMetadata reports whether an object has metadata, which manykv's pairs cannot have.
func (r *jsonReader) hasMetadata(o *object) bool {
	return !r.asked.chosen() && slices.ContainsFunc(o.fields, func(f field) bool {
		switch r.format {
		case Consul:
			return strings.EqualFold(f.name, "flags") && string(f.text) != "0"
		case NDJSON:
			return f.name == metadataField && f.kind != 'n'
		default:
			return false
		}
	})
}

// string returns the value of a field that must be text.
func (f *field) string() (string, error) {
	if f.kind != '"' {
		return "", fmt.Errorf("%q is %.40s, want text in quotes", f.name, f.text)
	}
	return string(f.text), nil
}

// base64 decodes the value of a field.
func (f *field) base64() ([]byte, error) {
	text, err := f.string()
	if err != nil {
		return nil, err
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%q is not base64 (A-Z a-z 0-9 + / and = at the end)", f.name)
	}
	return b, nil
}

// consulPair converts an entry of `consul kv export` or of Consul's HTTP API, where an
// empty value is null. For the flags see hasMetadata.
func consulPair(o *object) (key string, value []byte, err error) {
	for i := range o.fields {
		switch f := &o.fields[i]; strings.ToLower(f.name) {
		case "key":
			key, err = f.string()
		case "value":
			if f.kind != 'n' {
				value, err = f.base64()
			}
		}
		if err != nil {
			return "", nil, err
		}
	}
	return key, value, nil
}

// redisPair converts a line of redis-dump.
func (r *jsonReader) redisPair(o *object) (string, []byte, error) {
	key, err := o.field("key").string()
	if err != nil {
		return "", nil, err
	}
	kind := string(o.field(typeField).text)
	if kind != kv.TypeString.String() && kind != kv.TypeHash.String() {
		return "", nil, r.asked.skip("key %q is a Redis %s, want strings and hashes only", key, kind)
	}
	if db := o.field("db"); db != nil {
		if r.db != "" && r.db != string(db.text) {
			return "", nil, r.asked.skip("key %q is from database %s, earlier ones from %s: read one database at a time", key, db.text, r.db)
		}
		r.db = string(db.text)
	}
	value, size := o.field("value"), o.field("size")
	if value == nil || value.kind == 'n' {
		return "", nil, r.asked.skip("key %q has no value", key)
	}
	if kind == kv.TypeHash.String() {
		hash, err := dumpedHash(value, size)
		if err != nil {
			err = fmt.Errorf("key %q: %w", key, err)
		}
		return key, hash, err
	}
	if size == nil || sizeIs(value.text, size.text) {
		return key, value.text, nil
	}
	// With redis-dump --base64, size is that of the decoded value.
	decoded, err := value.base64()
	if err != nil || !sizeIs(decoded, size.text) {
		return "", nil, fmt.Errorf("the value of key %q does not have the given size, %s", key, size.text)
	}
	return key, decoded, nil
}

// sizeIs reports whether a value has the given size in bytes or in characters, which Ruby may count
// instead.
func sizeIs(value, size []byte) bool {
	return strconv.Itoa(len(value)) == string(size) || strconv.Itoa(utf8.RuneCount(value)) == string(size)
}

// etcdPair converts an element of "kvs" in the output of `etcdctl get -w json`, which
// omits empty values.
func (r *jsonReader) etcdPair(o *object) (string, []byte, error) {
	if !o.has("key") {
		return "", nil, errors.New(`no "key"`)
	}
	key, err := o.field("key").base64()
	if err != nil {
		return "", nil, err
	}
	if !utf8.Valid(key) {
		return "", nil, r.asked.skip("key %q is not UTF-8 text, as manykv's keys are", key)
	}
	if lease := o.field("lease"); lease != nil && string(lease.text) != "0" {
		return "", nil, r.asked.skip("key %q has a lease, and the file does not say when that ends", key)
	}
	value := o.field("value")
	if value == nil {
		if r.guessed {
			return "", nil, fmt.Errorf("the first key, %q, has no value, as with --keys-only; --format %s treats missing values as empty", key, Etcd)
		}
		return string(key), nil, nil
	}
	r.guessed = false
	b, err := value.base64()
	return string(key), b, err
}
