package records

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

// endless is a text whose end repeats forever.
type endless struct {
	text, again string
	read        int
}

func (e *endless) Read(b []byte) (int, error) {
	n := copy(b, e.text)
	e.text = e.text[n:]
	if len(e.again) < 1000 { // copied at once, not byte by byte
		e.again = strings.Repeat(e.again, 1000)
	}
	for n < len(b) {
		copied := copy(b[n:], e.again[e.read%len(e.again):])
		n += copied
		e.read += copied
	}
	return n, nil
}

// TestNothingWithoutEndFillsTheMemory: a crafted file may be small when compressed and still expand
// without end.
func TestNothingWithoutEndFillsTheMemory(t *testing.T) {
	for _, c := range []struct {
		name  string
		input endless
	}{
		{"a line", endless{again: "x"}},
		{"blanks", endless{again: " "}},
		{"a value", endless{text: `{"key":"k","value":"`, again: "x"}},
		{"a number", endless{text: `{"key":"k","value":`, again: "1"}},
		{"an array as a value", endless{text: `{"key":"k","value":[0`, again: ",0"}},
		{"blanks in a pair", endless{text: `{"key":`, again: " "}},
		{"arrays in arrays", endless{again: "["}},
		{"fields", endless{text: `{"key":"k"`, again: `,"":0`}},
		{"a cell", endless{text: "key,value\na,", again: "x"}},
		{"a quoted cell", endless{text: "key,value\na,\"", again: "x"}},
		{"cells", endless{text: "key,value\n", again: ","}},
		{"a quoted value", endless{text: "A='", again: "x\n"}},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var got error
		for _, err := range Pairs(&c.input, Options{}) {
			got = err
		}
		runtime.ReadMemStats(&after)
		if got == nil || !strings.HasPrefix(got.Error(), "line ") {
			t.Errorf("%s: got %v, want an error with its line", c.name, got)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 128<<20 {
			t.Errorf("%s: got %d MiB allocated, want at most 128", c.name, used>>20)
		}
	}
}

func TestAKeyWithoutEndIsRefused(t *testing.T) {
	in := &endless{again: "x"}
	for _, err := range Keys(in, Options{}) {
		if !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("got %v, want %v", err, kv.ErrTooLarge)
		}
	}
	if in.read > 2*MaxText {
		t.Errorf("got %d bytes read, want at most %d", in.read, 2*MaxText)
	}
}

func TestTheLargestValueIsReadHoweverItIsWritten(t *testing.T) {
	if longest := len(`\u0000`) * kv.MaxValueBytes; MaxRecord < longest+1<<20 {
		t.Errorf("got %d bytes for a record, want %d for the value alone", MaxRecord, longest)
	}
	value := strings.Repeat("QUFB", kv.MaxValueBytes/3) + "QUE="
	n := 0
	for record, err := range Pairs(strings.NewReader(`{"key":"k","value_base64":"`+value+`"}`), Options{}) {
		if n++; err != nil || len(record.Value) != kv.MaxValueBytes {
			t.Errorf("got %d bytes, %v, want %d", len(record.Value), err, kv.MaxValueBytes)
		}
	}
	if n != 1 {
		t.Errorf("got %d pairs, want 1", n)
	}
	_, err := readAll("key,value\na,1\nb,"+strings.Repeat("x", kv.MaxValueBytes+1), "")
	if !errors.Is(err, kv.ErrTooLarge) || !strings.HasPrefix(err.Error(), "line 3: ") {
		t.Errorf("one byte more: got %v, want %v of line 3", err, kv.ErrTooLarge)
	}
}
