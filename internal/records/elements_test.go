package records

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

// keysOfElements returns the keys of a batch, with "null" for each null, and the first error.
func keysOfElements(r io.Reader) (keys []string, err error) {
	for e, err := range Elements(r, true) {
		if err != nil {
			return keys, err
		}
		key := "null"
		if !e.Null {
			if key, err = e.Key(); err != nil {
				return keys, e.Wrap(err)
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

var batches = []struct{ text, keys, err string }{
	{`["a",null,{"key":"b"},{"KEY":"c","value":[1]}]`, "a|null|b|c", ""},
	{"\ufeff\r\n\r\n[\"a\"]\r\n[\"b\"]", "a|b", ""},
	{"\xff\xfe[\x00\"\x00a\x00\"\x00]\x00", "a", ""},
	{"null\n{\n  \"key\": \"a\"\n}{\"key\":\"b\"}", "null|a|b", ""},
	{`{"key":"a"} null {"key":"b"}`, "a|null|b", ""},
	{`{"key":"a","value":"` + strings.Repeat("x", 2*readSize) + `"}`, "a", ""},
	{"\n a\r\n\r\n\"b\"\r\nnullable", " a|b|nullable", ""},
	{"{ann}name\n{ann}mail", "{ann}name|{ann}mail", ""},
	{`{"id":1}2`, `{"id":1}2`, ""},
	{"nu\nll", "nu|ll", ""},
	{" \n", "", ""},
	{"[\"a\",\n\n7]", "a", "element 2, line 3: got 7"},
	{"a\n\nnull", "a", "element 2, line 3: null"},
	{"null\n\"a\"", "null", "element 2, line 2: got a"},
	{`[{"key":"a","Key":"b"}]`, "", `element 1, line 1: duplicate field "Key"`},
	{`[{"key":"a","if_version":1}]`, "", `element 1, line 1: unknown field "if_version"`},
	{`[{"key":"a","version":1}]`, "", `element 1, line 1: want either "value"`},
	{`["a","b"`, "a|b", "element 2, line 1: unexpected end"},
	{"\x50\x2a\x4d\x18\x00\x00\x00\x00\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00a", "", "the file is binary"}, // zstd after a skippable frame
}

func TestElements(t *testing.T) {
	for _, c := range batches {
		keys, err := keysOfElements(strings.NewReader(c.text))
		if strings.Join(keys, "|") != c.keys || (err == nil) != (c.err == "") || err != nil && !strings.HasPrefix(err.Error(), c.err) {
			t.Errorf("%.60q: got %q and %v, want %q and %q", c.text, keys, err, c.keys, c.err)
		}
	}
}

// FuzzElements: the keys are valid UTF-8, do not depend on how the bytes arrive, and agree with encoding/json.
func FuzzElements(f *testing.F) {
	for _, c := range batches {
		f.Add([]byte(c.text[:min(len(c.text), 200)]))
	}
	f.Add([]byte(`["\u00e4\n","\ud83d\ude00",""]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := keysOfElements(bytes.NewReader(text))
		if slices.ContainsFunc(keys, func(key string) bool { return !utf8.ValidString(key) }) {
			t.Fatalf("%q: got %q", text, keys)
		}
		if err != nil {
			return
		}
		if slow, err := keysOfElements(iotest.OneByteReader(bytes.NewReader(text))); err != nil || !slices.Equal(slow, keys) {
			t.Fatalf("%q: got %q at once, but %q and %v byte by byte", text, keys, slow, err)
		}
		var want []string
		if !bytes.Contains(text, []byte("null")) && json.Unmarshal(text, &want) == nil && !slices.Equal(keys, want) {
			t.Fatalf("%q: got %q, want %q", text, keys, want)
		}
	})
}
