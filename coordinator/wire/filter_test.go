package wire

import (
	"errors"
	"reflect"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func TestFilteredRequestGolden(t *testing.T) {
	r := &FilteredRequest{Level: kv.Stale, Method: MethodBatch, Filter: Filter{Prefix: "ab", Count: true}, Inner: []byte{7, 8}}
	b := r.Append(nil)
	if want := golden(t, "01 02 03 01 02 6162 0708"); string(b) != string(want) {
		t.Errorf("got %x, want %x", b, want)
	}
	if again, err := DecodeFilteredRequest(b); err != nil || !reflect.DeepEqual(again, r) {
		t.Errorf("got %+v, %v again", again, err)
	}
	for _, bad := range []string{"", "01 02 03 01", "02 02 03 01 00", "01 04 03 01 00", "01 02 09 01 00", "01 02 03 03 00", "01 02 03 01 05 61"} {
		if _, err := DecodeFilteredRequest(golden(t, bad)); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: got %v, want %v", bad, err, codec.ErrMalformed)
		}
	}
	w := NewAnswer(nil, nil, 1)
	w.OpenPart(&PartAnswer{Shard: 1})
	w.Page(&Page{Count: 300, Next: 258}, Filter{Count: true})
	w.ClosePart()
	if want := golden(t, "01 00 01 00000001 00 00 00 00 00 0000000b 00 0000000000000102 ac02"); string(w.Bytes()) != string(want) {
		t.Errorf("a count is %x, want %x", w.Bytes(), want)
	}
	counts := Filter{Count: true, Expiring: true}
	r.Filter = counts
	if want := golden(t, "01 02 03 02 00 0708"); string(r.Append(nil)) != string(want) {
		t.Errorf("got %x, want %x", r.Append(nil), want)
	}
	page := Page{Count: 300, Next: 258, Expiring: 2, TTLs: 1000}
	items := AppendPage(nil, &page, counts)
	if want := golden(t, "00 0000000000000102 ac02 02 e807"); string(items) != string(want) {
		t.Errorf("a count of keys that expire is %x, want %x", items, want)
	}
	if again, err := ReadPage(&PartAnswer{Items: items}, counts); err != nil || !reflect.DeepEqual(again, page) {
		t.Errorf("got %+v, %v again", again, err)
	}
}

const (
	goldenRange      = "01 00 02 05 01 70 01 61 01 7a 0000000000000102 0a 0708"
	goldenSortedPage = "01 01 61 0000000000000102 01 01 62"
)

func TestOrderedListsGolden(t *testing.T) {
	f := Filter{Prefix: "p", Count: true, Order: ByKey, From: "a", To: "z", Until: 258, Most: 10}
	r := &FilteredRequest{Method: MethodParts, Filter: f, Inner: []byte{7, 8}}
	if again, err := DecodeFilteredRequest(golden(t, goldenRange)); err != nil || !reflect.DeepEqual(again, r) || string(r.Append(nil)) != string(golden(t, goldenRange)) {
		t.Errorf("got %x and %+v, %v", r.Append(nil), again, err)
	}
	for _, bad := range []string{"01 00 02 0c 00", "01 00 02 04 00 00 00", "01 00 02 04 00 00 00 0000000000000000 ffffff7f"} {
		if _, err := DecodeFilteredRequest(golden(t, bad)); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: got %v, want %v", bad, err, codec.ErrMalformed)
		}
	}
	f = Filter{Order: AnyOrder}
	page := Page{Keys: []string{"a"}, Next: 258, Sorted: true, NextKey: "b"}
	want := golden(t, goldenSortedPage)
	if again, err := ReadPage(&PartAnswer{Items: want}, f); err != nil || !reflect.DeepEqual(again, page) || string(AppendPage(nil, &page, f)) != string(want) {
		t.Errorf("got %x and %+v, %v", AppendPage(nil, &page, f), again, err)
	}
}

func FuzzFilteredList(f *testing.F) {
	for _, b := range []string{goldenRange, goldenSortedPage, "01 02 03 01 02 6162 0708"} {
		f.Add(golden(f, b))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeFilteredRequest, func(r *FilteredRequest) []byte { return r.Append(nil) })
		sorted := Filter{Order: ByKey}
		readsAgain(t, b, func(b []byte) (Page, error) { return ReadPage(&PartAnswer{Items: b}, sorted) },
			func(p Page) []byte { return AppendPage(nil, &p, sorted) })
	})
}
