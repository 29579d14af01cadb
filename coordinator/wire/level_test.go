package wire

import (
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestReadsAtALevelGolden(t *testing.T) {
	b := AppendRead(kv.Stale, MethodParts, []byte{7, 8})
	if want := golden(t, "01 02 02 0708"); string(b) != string(want) {
		t.Errorf("got %x, want %x", b, want)
	}
	b = AppendAge(300*time.Microsecond, []byte{9})
	if string(b) != string(golden(t, "01 ac02 09")) {
		t.Errorf("got %x, want an age of 300 µs", b)
	}
	for _, age := range []time.Duration{0, time.Hour, kv.AgeUnknown} {
		if got, answer, err := DecodeAge(AppendAge(age, []byte{9})); err != nil || got != age || string(answer) != "\t" {
			t.Errorf("%v reads as %v, %x, %v", age, got, answer, err)
		}
	}
	for _, bad := range []string{"", "01", "02 01 02", "01 04 02", "01 01 01"} {
		if _, _, _, err := DecodeRead(golden(t, bad)); err == nil {
			t.Errorf("%s: no error", bad)
		}
	}
}
