package wire

import (
	"reflect"
	"testing"

	"github.com/manykv/manykv/sharding"
)

const goldenChangePage = "0000000000000001 0000000000000002 0000000000000003 0000000000000004 0000000000000005 0000000000000006 00 01" +
	"01 00000009 0064 00c8 0000000000000005  02 04 00 0000000000000007 0000000000000008 01 6b 01 76"

func TestChangePageGolden(t *testing.T) {
	change := ShardChange{Term: 2, Time: 4, ScannedPair: ScannedPair{Bucket: 7, Left: 8, Key: []byte("k"), Value: []byte("v")}}
	want := &ChangePage{
		Cluster: 1, Term: 2, Now: 3, AfterTime: 4, Next: 5, NextTime: 6, Complete: true,
		Children: []Child{{Shard: 9, Slots: sharding.Range{First: 100, Last: 200}, Born: 5}}, Changes: change.Append(nil),
	}
	got, err := DecodeChangePage(golden(t, goldenChangePage))
	if err != nil || !reflect.DeepEqual(got, want) || string(want.Append(nil)) != string(golden(t, goldenChangePage)) {
		t.Fatalf("got %+v, %v and %x", got, err, want.Append(nil))
	}
	if changes, err := ShardChanges(nil, got.Changes); err != nil || !reflect.DeepEqual(changes, []ShardChange{change}) {
		t.Errorf("got %+v, %v, want %+v", changes, err, change)
	}
}

func FuzzChangePage(f *testing.F) {
	f.Add(golden(f, goldenChangePage))
	f.Fuzz(func(t *testing.T, b []byte) {
		page, err := DecodeChangePage(b)
		if err != nil {
			return
		}
		if again, err := DecodeChangePage(page.Append(nil)); err != nil || !reflect.DeepEqual(again, page) {
			t.Errorf("got %+v, %v, want %+v", again, err, page)
		}
		if changes, _ := ShardChanges(nil, page.Changes); len(changes) > len(b) {
			t.Errorf("got %d changes from %d bytes", len(changes), len(b))
		}
	})
}
