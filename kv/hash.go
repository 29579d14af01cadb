package kv

import (
	"bytes"
	"fmt"
	"strconv"
)

// Type is the type of a value. It is stored beside the value, so no value can be mistaken for one of
// another type.
type Type uint8

// The types of values. The numbers are part of the format.
const (
	// TypeString is any sequence of bytes. Every write stores a string, unless it is a Change with another Type.
	TypeString Type = 0
	// TypeHash is a Redis hash, encoded by AppendHash.
	TypeHash Type = 1
)

var typeNames = []string{TypeString: "string", TypeHash: "hash"}

func (t Type) String() string { return nameOf(typeNames, uint8(t), "type") }

// Field is a field of a hash.
type Field struct {
	Name, Value []byte
}

// AppendHash appends the value of a hash: a RESP array of bulk strings, with each field's name
// followed by its value. That is how Redis replies to HGETALL, so every Redis library can parse it:
//
//	*2\r\n$4\r\nname\r\n$3\r\nAda\r\n
//
// A hash has at least one field, and its fields have different names.
func AppendHash(dst []byte, fields []Field) []byte {
	dst = appendLength(dst, '*', 2*len(fields))
	for _, f := range fields {
		dst = append(append(appendLength(dst, '$', len(f.Name)), f.Name...), lineEnd...)
		dst = append(append(appendLength(dst, '$', len(f.Value)), f.Value...), lineEnd...)
	}
	return dst
}

const (
	lineEnd = "\r\n"
	// minFieldBytes is the size of a field with an empty name and value.
	minFieldBytes = 2 * len("$0\r\n\r\n")
)

func appendLength(dst []byte, kind byte, n int) []byte {
	return append(strconv.AppendInt(append(dst, kind), int64(n), 10), lineEnd...)
}

// DecodeHash returns the fields of a hash, which share the memory of value. It returns ErrInvalid
// unless AppendHash could have made value.
func DecodeHash(value []byte) ([]Field, error) {
	n, rest, ok := cutLength(value, '*')
	if !ok || n == 0 || n%2 != 0 || n/2 > len(rest)/minFieldBytes {
		return nil, errNoHash(value, value)
	}
	fields := make([]Field, n/2)
	for i := range fields {
		for _, text := range []*[]byte{&fields[i].Name, &fields[i].Value} {
			size, after, ok := cutLength(rest, '$')
			if !ok || size > len(after) || !bytes.HasPrefix(after[size:], []byte(lineEnd)) {
				return nil, errNoHash(value, rest)
			}
			*text, rest = after[:size:size], after[size+len(lineEnd):]
		}
	}
	if len(rest) > 0 {
		return nil, errNoHash(value, rest)
	}
	return fields, nil
}

func errNoHash(value, rest []byte) error {
	return fmt.Errorf("%w: a hash is malformed at byte %d, want a RESP array with the names and values of its fields", ErrInvalid, len(value)-len(rest))
}

// cutLength reads a line with a kind and a length without leading zeros.
func cutLength(b []byte, kind byte) (n int, rest []byte, ok bool) {
	if len(b) < 2 || b[0] != kind {
		return 0, nil, false
	}
	at := 1
	for ; at < len(b) && '0' <= b[at] && b[at] <= '9' && n <= MaxValueBytes; at++ {
		n = 10*n + int(b[at]-'0')
	}
	rest, ok = bytes.CutPrefix(b[at:], []byte(lineEnd))
	return n, rest, ok && at > 1 && (b[1] != '0' || at == 2)
}

// check returns an error unless value is of this type.
func (t Type) check(value []byte) error {
	if t == TypeString {
		return nil
	}
	if t != TypeHash {
		return fmt.Errorf("%w: a value of type %d, want %d or %d", ErrInvalid, t, TypeString, TypeHash)
	}
	fields, err := DecodeHash(value)
	names := make(map[string]bool, len(fields))
	for _, f := range fields {
		if names[string(f.Name)] {
			return fmt.Errorf("%w: a hash has the field %q twice", ErrInvalid, clip(string(f.Name)))
		}
		names[string(f.Name)] = true
	}
	return err
}
