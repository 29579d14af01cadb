package keyresult

import (
	"slices"
	"testing"
)

const golden = "\x00\xac\x02\x06\x09\x13\x14\x00"

func encode(results []Result) []byte {
	var list List
	for i, r := range results {
		list.Add(i, r)
	}
	return list.Bytes
}

func TestGoldenList(t *testing.T) {
	want := []Result{{Written, 300}, {Mismatch, 0}, {Written, 300}, {}, {Overflow, 0}, {Written, 0}}
	if got := string(encode(want)); got != golden {
		t.Errorf("got %x, want %x", got, golden)
	}
	got := make([]Result, len(want))
	if err := Decode([]byte(golden+golden), got); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
	for _, malformed := range []string{"\x00", "\x01", "\x80", "\x1a"} {
		if Decode([]byte(malformed), got) == nil {
			t.Errorf("%x was accepted", malformed)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, list []byte) {
		var first, second [40]Result
		if Decode(list, first[:]) == nil && (Decode(encode(first[:]), second[:]) != nil || first != second) {
			t.Errorf("%v became %v", first, second)
		}
	})
}
