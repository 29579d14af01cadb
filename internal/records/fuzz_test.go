package records

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

// FuzzPairs: for any input, all pairs are valid UTF-8 within the limits, and reading
// terminates in every format.
func FuzzPairs(f *testing.F) {
	for _, s := range samples {
		f.Add([]byte(s.text), string(s.format), "", "", "")
	}
	for _, c := range chosen {
		f.Add([]byte(c.text), "", c.key, c.value, "")
	}
	f.Add([]byte("A=1\nB=\"${A}$\"\nC=${B}"), "env", "", "", "expand")
	f.Add([]byte("a.b=1\nc.d=${a.b} ${"), "properties", "", "", "expand")
	f.Fuzz(func(t *testing.T, file []byte, format, key, value, references string) {
		named, err := ParseFormat(format)
		if err != nil {
			named = ""
		}
		for record, err := range Pairs(bytes.NewReader(file), Options{Format: named, KeyColumn: key, ValueColumn: value, References: References(references)}) {
			if err == nil && (!utf8.ValidString(record.Key) || record.Line < 1 || record.Line > len(file)+1) {
				t.Fatalf("%q: got %+v", file, record)
			}
			if err == nil && key != "" && value == "" && !json.Valid(record.Value) {
				t.Fatalf("%q: got the value %q, want an object", file, record.Value)
			}
		}
	})
}

// FuzzJSON compares the result with that of encoding/json, which also accepts invalid
// characters and duplicate names.
func FuzzJSON(f *testing.F) {
	for _, s := range samples {
		f.Add([]byte(s.text))
	}
	f.Add([]byte(`{"a":[1,-0.5e+7,"\ud83d\ude00\/",true,false,null,{}],"b":"\u00e9"}`))
	f.Add([]byte(`[01]`))
	f.Add([]byte(`{"a":1,}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		in := lineText(bytes.Clone(text), 1)
		got, err := in.compact(nil, 1)
		if err == nil && in.space() == 0 && len(in.rest()) == 0 {
			var want bytes.Buffer
			if err := json.Compact(&want, text); err != nil || want.String() != string(got) {
				t.Fatalf("%q: got %q, want %q, %v", text, got, &want, err)
			}
		} else if json.Valid(text) && utf8.Valid(text) && !bytes.Contains(text, []byte(`\u`)) && len(text) < maxDepth {
			t.Fatalf("%q: got %v, want it to be read", text, err)
		}
		in = lineText(bytes.Clone(text), 1)
		meant, err := in.quoted(nil, false)
		if err != nil {
			return
		}
		var want string
		if err := json.Unmarshal(text[:in.at], &want); err != nil || want != string(meant) {
			t.Fatalf("%q: got %q, want %q, %v", text, meant, want, err)
		}
	})
}

// FuzzTable compares the rows with those of encoding/csv, which accepts less.
func FuzzTable(f *testing.F) {
	for _, s := range samples {
		if s.format == CSV {
			f.Add([]byte(s.text), byte(0))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte, which byte) {
		if bytes.ContainsRune(text, '\r') || !utf8.Valid(text) { // which encoding/csv changes
			return
		}
		separator := separators[int(which)%len(separators)]
		r := csv.NewReader(bytes.NewReader(text))
		r.Comma, r.FieldsPerRecord = rune(separator), -1
		want, err := r.ReadAll()
		if err != nil {
			return
		}
		var got [][]string
		c := table{t: lineText(bytes.Clone(text), 1), separator: separator}
		for {
			ok, err := c.next()
			if err != nil {
				t.Fatalf("%q: %v", text, err)
			}
			if !ok {
				break
			}
			row := make([]string, len(c.ends))
			for i := range row {
				row[i] = string(c.at(i))
			}
			got = append(got, row)
		}
		empty := func(row []string) bool { return len(row) == 1 && row[0] == "" } // encoding/csv skips some
		got, want = slices.DeleteFunc(got, empty), slices.DeleteFunc(want, empty)
		if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %q, want %q", text, got, want)
		}
	})
}

// propertyText writes a name or value for a .properties file as Java does.
func propertyText(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case strings.ContainsRune(`=:#!\ `, r):
			b.WriteString(`\` + string(r))
		case r < ' ' || r > '~':
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&b, `\u%04X`, unit)
			}
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// FuzzProperties: pairs survive a round trip, whatever characters they have.
func FuzzProperties(f *testing.F) {
	for _, text := range []string{"a", " a b ", "a\\", "\\u0041", "=", "#", "\n\\\n", "é😀", "${a}", "[a]"} {
		f.Add(text, text)
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		if !utf8.ValidString(key) || !utf8.ValidString(value) || key == "" {
			return
		}
		file := propertyText(key) + " = " + propertyText(value) + "\n"
		n := 0
		for record, err := range Pairs(strings.NewReader(file), Options{Format: Properties, References: KeepReferences}) {
			n++
			if err != nil || record.Key != key || string(record.Value) != value {
				t.Fatalf("%q: got %q=%q, %v, want %q=%q", file, record.Key, record.Value, err, key, value)
			}
		}
		if n != 1 {
			t.Fatalf("%q: got %d pairs, want 1", file, n)
		}
	})
}
