package records

import (
	"errors"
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
		n++
		if err != nil || len(record.Value) != kv.MaxValueBytes {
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
