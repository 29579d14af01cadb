package records

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

func hashOf(texts ...string) []byte {
	var fields []kv.Field
	for i := 0; i < len(texts); i += 2 {
		fields = append(fields, kv.Field{Name: []byte(texts[i]), Value: []byte(texts[i+1])})
	}
	return kv.AppendHash(nil, fields)
}

// first returns the first pair of a text.
func first(text string, o Options) (Record, error) {
	for record, err := range Pairs(strings.NewReader(text), o) {
		return record, err
	}
	return Record{}, nil
}

// roundTrip returns the line of a hash, after checking that it is read as the same hash.
func roundTrip(t *testing.T, hash []byte) string {
	t.Helper()
	var line strings.Builder
	if err := encoder(&line).Encode(Encode("k", &kv.Item{Value: hash, Type: kv.TypeHash})); err != nil {
		t.Fatal(err)
	}
	if got, err := first(line.String(), Options{}); err != nil || got.Type != kv.TypeHash || !bytes.Equal(got.Value, hash) {
		t.Fatalf("%.200s: got the %v %.200q, %v, want the hash %.200q", &line, got.Type, got.Value, err, hash)
	}
	return strings.TrimSpace(line.String())
}

func TestHashesAreWrittenAsDocumented(t *testing.T) {
	for want, hash := range map[string][]byte{
		`{"key":"k","type":"hash","fields":{"z":"<ü>\n","":"","1":"2"}}`:          hashOf("z", "<ü>\n", "", "", "1", "2"),
		`{"key":"k","type":"hash","fields_base64":{"YQ==":"Yg==","/w==":"AP8="}}`: hashOf("a", "b", "\xff", "\x00\xff"),
	} {
		if got := roundTrip(t, hash); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	roundTrip(t, hashOf("six bytes each as text", strings.Repeat("\x00", MaxText/6+1)))
}

func FuzzHash(f *testing.F) {
	f.Add("name", "Ada", "\u2028\"")
	f.Add("\xc3", "\xa9", "")
	f.Fuzz(func(t *testing.T, name, value, other string) { roundTrip(t, hashOf(name, value, name+"2", other)) })
}

func TestOnlyHashesAreReadAsHashes(t *testing.T) {
	hash := string(hashOf("b", "1", "a", "é"))
	quoted, _ := json.Marshal(hash)
	for _, c := range []struct {
		text, column string
		of           kv.Type
		want         string
	}{
		{`{"fields":{"b":1,"a":"\u00e9"},"key":"k"}`, "", kv.TypeHash, hash},
		{`{"key":"k","type":"hash","fields":{"b":"1","a":"é"},"version":7,"ttl":90}`, "", kv.TypeHash, hash},
		{`{"db":0,"key":"k","ttl":90,"type":"hash","value":{"b":"1","a":"é"},"size":4}`, "", kv.TypeHash, hash},
		{`{"key":"k","value":` + string(quoted) + `}`, "", kv.TypeString, hash},
		{`{"key":"k","value":{"a":"b"}}`, "", kv.TypeString, `{"a":"b"}`},
		{`{"fields":{"a":"b"},"type":"hash"}`, "", kv.TypeString, `{"a":"b"}`},
		{`{"key":"k","type":"hash","fields":{"a":"b"}}`, "key", kv.TypeString, `{"type":"hash","fields":{"a":"b"}}`},
		{"key,type,fields\nk,hash,x\n", "key", kv.TypeString, `{"type":"hash","fields":"x"}`},
	} {
		if got, err := first(c.text, Options{KeyColumn: c.column}); err != nil || got.Type != c.of || string(got.Value) != c.want {
			t.Errorf("%s: got the %v %q, %v, want the %v %q", c.text, got.Type, got.Value, err, c.of, c.want)
		}
	}
}

func TestWrongHashes(t *testing.T) {
	for fields, want := range map[string]string{
		`"fields":{}`:                                       "at least one field",
		`"fields":["a","b"]`:                                "at least one field",
		`"fields":{"a":"1","\u0061":"2"}`:                   `line 1: duplicate field "a"`,
		`"fields":{"a":null}`:                               "is null",
		`"fields":{"a":"b"},"value":"v"`:                    `unknown field "fields"`,
		`"fields":{},"type":"string","value":"v","ttl":-1`:  `unknown field "fields"`,
		`"fields":{"a":"b"},"type":"list"`:                  `want "hash"`,
		`"fields":{"a":"b"},"fields_base64":{}`:             "want either",
		`"fields_base64":{"?":""}`:                          "is not base64",
		`"fields_base64":{"":"?"}`:                          "is not base64",
		`"type":"hash","value":"*2","ttl":1`:                "want an object",
		`"type":"hash","value":{"a":"b"},"ttl":-1,"size":9`: "does not have the given size",
	} {
		if _, err := first(`[{"key":"k",`+fields+`}]`, Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}
