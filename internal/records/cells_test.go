package records

import (
	"bytes"
	"encoding/csv"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

const header = "key,value,expires,manykv_encoding\n"

// goldenRows are pairs and their rows in an exported table.
var goldenRows = []struct {
	key, value string
	hash       bool // the value is that of a field named like the key
	row        string
}{
	{"k", "text", false, `k,text,,`},
	{"k", "", false, `k,,,`},
	{"k", "a,\"b\"\r\n", false, "k,\"a,\"\"b\"\"\r\n\",,"},
	{"k", "-1.5", false, `k,-1.5,,`},
	{"k", "=1+1", false, `k,"""=1+1""",,json`},
	{"k", " @SUM(A1)", false, `k,""" @SUM(A1)""",,json`},
	{"k", "a;=1", false, `k,"""a\u003b=1""",,json`},
	{"k", "a\n-b", false, `k,"""a\n-b""",,json`},
	{"k", "#REF!", false, `k,"""#REF!""",,json`},
	{"k", "\x00", false, `k,"""\u0000""",,json`},
	{"k", "\x00\xff", false, `k,AP8=,,base64`},
	{"k", "\xf8", false, `k,"""+A==""",,base64 json`},
	{"", "v", false, `"""""",v,,json-key`},
	{"-1", "v", false, `"""-1""",v,,json-key`},
	{"Key", "value", false, `"""Key""",value,,json-key`},
	{"1E+11", "v", false, `"""1E+11""",v,,json-key`},
	{"h", "a;+1", true, `h,"{""h"":""a\u003b+1""}",,hash`},
	{"h", "\xff", true, `h,"{""aA=="":""/w==""}",,hash base64`},
}

func itemOf(key, value string, hash bool) *kv.Item {
	if hash {
		return &kv.Item{Value: kv.AppendHash(nil, []kv.Field{{Name: []byte(key), Value: []byte(value)}}), Type: kv.TypeHash}
	}
	return &kv.Item{Value: []byte(value)}
}

// throughCSV returns the table of one pair, after checking that Pairs reads the same pair from it.
func throughCSV(t *testing.T, separator, key string, item *kv.Item, expiry time.Time) string {
	t.Helper()
	var file bytes.Buffer
	w := NewCSVWriter(&file, separator, true)
	if err := w.Write(key, item, expiry); err != nil || w.Flush() != nil {
		t.Fatal(err)
	}
	n := 0
	for got, err := range Pairs(bytes.NewReader(file.Bytes()), Options{Warn: func(text string) { t.Error(text) }}) {
		n++
		if err != nil || got.Key != key || !bytes.Equal(got.Value, item.Value) || got.Type != item.Type || !got.Expiry.Equal(expiry) {
			t.Fatalf("%.200q: got %.200q=%.200q, %v, %v, %v", &file, got.Key, got.Value, got.Type, got.Expiry, err)
		}
	}
	if n != 1 {
		t.Fatalf("%.200q: got %d pairs, want 1", &file, n)
	}
	return file.String()
}

func TestRowsAreWrittenAsDocumented(t *testing.T) {
	for _, g := range goldenRows {
		if got := throughCSV(t, ",", g.key, itemOf(g.key, g.value, g.hash), time.Time{}); got != header+g.row+"\n" {
			t.Errorf("%q=%q: got %s, want %s", g.key, g.value, got, g.row)
		}
	}
	expiry := time.Date(2026, 12, 31, 23, 59, 59, 125e6, time.UTC)
	if got := throughCSV(t, ",", "k", itemOf("k", "v", false), expiry); got != header+"k,v,2026-12-31T23:59:59.125Z,\n" {
		t.Errorf("got %s, want the expiry in UTC", got)
	}
}

func TestTheLargestValueFitsIntoACell(t *testing.T) {
	value := bytes.Repeat([]byte{0xf8}, kv.MaxValueBytes) // its base64 begins with '+' and needs quotes
	throughCSV(t, ",", "k", &kv.Item{Value: value}, time.Time{})
	throughCSV(t, ",", "k", &kv.Item{Value: make([]byte, MaxText/len(`\u0000`)+1)}, time.Time{})
}

// FuzzCSVWriter: every pair survives a round trip, and no cell begins like a formula, even for a reader that expects
// semicolons.
func FuzzCSVWriter(f *testing.F) {
	for _, g := range goldenRows {
		f.Add(g.key, g.value, g.hash)
	}
	f.Fuzz(func(t *testing.T, key, value string, hash bool) {
		if !utf8.ValidString(key) { // buckets reject it
			return
		}
		throughCSV(t, "\t", key, itemOf(key, value, hash), time.Time{})
		file := throughCSV(t, ",", key, itemOf(key, value, hash), time.Time{})
		for _, separator := range ",;" {
			r := csv.NewReader(strings.NewReader(file))
			r.Comma = separator
			r.LazyQuotes = true
			r.FieldsPerRecord = -1
			rows, err := r.ReadAll()
			if err != nil {
				t.Fatal(err)
			}
			for _, cell := range slices.Concat(rows...) {
				cell = strings.TrimSpace(cell)
				if _, err := strconv.ParseFloat(cell, 64); errors.Is(err, strconv.ErrSyntax) && strings.IndexAny(cell, "=+-@") == 0 {
					t.Fatalf("%q: got the cell %q", file, cell)
				}
			}
		}
	})
}
