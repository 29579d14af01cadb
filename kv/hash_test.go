package kv

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
)

const goldenHash = "*4\r\n$4\r\nname\r\n$3\r\nAda\r\n$0\r\n\r\n$3\r\n\xff\r\n\r\n"

func TestHashEncoding(t *testing.T) {
	fields := []Field{{[]byte("name"), []byte("Ada")}, {[]byte{}, []byte("\xff\r\n")}}
	if got := string(AppendHash(nil, fields)); got != goldenHash {
		t.Errorf("got %q, want %q", got, goldenHash)
	}
	if got, err := DecodeHash([]byte(goldenHash)); err != nil || !reflect.DeepEqual(got, fields) {
		t.Errorf("got %q, %v; want %q", got, err, fields)
	}
}

func TestOnlyValidHashesAreWritten(t *testing.T) {
	const field = "$1\r\na\r\n$1\r\n1\r\n"
	check := func(value string, of Type) error {
		return Limits{}.WithDefaults().CheckChanges([]Change{{Key: "k", Do: ChangeSet, Type: of, Value: []byte(value)}})
	}
	for _, value := range []string{
		"", "*0\r\n", "*1\r\n$1\r\na\r\n", "*2\r\n" + field + "x", "*4\r\n" + field, "*4\r\n" + field + field,
		"*02\r\n" + field, "*99999999999999999999\r\n" + field, "*2\r\n$9\r\na\r\n$1\r\n1\r\n",
	} {
		if err := check(value, TypeHash); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q: got %v, want %v", value, err, ErrInvalid)
		}
	}
	if check(goldenHash, TypeHash) != nil || check(goldenHash, TypeHash+1) == nil {
		t.Error("a valid hash is refused, or an unknown type is accepted")
	}
}

func FuzzHash(f *testing.F) {
	f.Add([]byte(goldenHash))
	f.Add([]byte("*2\r\n$01\r\na\r\n$0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, value []byte) {
		if fields, err := DecodeHash(value); err == nil && !bytes.Equal(AppendHash(nil, fields), value) {
			t.Errorf("%q is decoded as %q", value, fields)
		}
	})
}
