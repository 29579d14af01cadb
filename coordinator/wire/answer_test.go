package wire

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestItemsHaveGoldenBytes(t *testing.T) {
	w := NewAnswer(nil, nil, 1)
	w.OpenPart(&PartAnswer{Shard: 1})
	w.Item(258, 1000, []byte("v"))
	w.Missing()
	w.ClosePart()
	want := golden(t, "01 00 01 00000001 00 00 00 00 00 00000018 00000002 01 0000000000000102 09 00000000000003e8 76 00")
	if !bytes.Equal(w.Bytes(), want) {
		t.Fatalf("got %x, want %x", w.Bytes(), want)
	}
	a, err := DecodeAnswer(want)
	testkit.Must(t, err)
	items := ReadItems(&a.Parts[0])
	value, version, found := items.Next()
	item := DecodeItem(value, version)
	if want := (&kv.Item{Value: []byte("v"), Version: 258, TTL: time.Second}); !found || !reflect.DeepEqual(item, want) {
		t.Errorf("got %+v, %v, want %+v", item, found, want)
	}
}
