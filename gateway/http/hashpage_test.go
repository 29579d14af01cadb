package httpapi

import (
	"errors"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestAKeyThatACursorCannotSeparateMovesToTheNextPage(t *testing.T) {
	const bucket = 1_798_761_600_000_000
	hash := sharding.HashString(bucket, "k")
	mask, tag := cursorTag(bucket)
	p := hashPage{bucket: bucket, keys: []string{"k"}, next: hash + 1}
	if got, err := p.cut(10); err != nil || len(got.Keys) > 0 || got.Next != strconv.FormatUint(hash&^mask|tag, 16) {
		t.Errorf("got %+v, %v; want no key, and a cursor before %x", got, err, hash)
	}
	p.first = hash &^ mask
	if _, err := p.cut(10); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a page that cannot advance: got %v, want %v", err, kv.ErrTooLarge)
	}
}

func TestCursorsSurviveAnUpgradeButNoSwitch(t *testing.T) {
	for _, plain := range []uint64{1, 1_798_761_600_000_000} {
		_, before := cursorTag(plain)
		for generation, valid := range map[uint8]bool{1: true, 2: false} {
			handle := bucketid.Handle(plain, generation)
			if _, tag := cursorTag(handle); (tag == before) != valid || (keyCursorSuffix(handle) == "") != valid {
				t.Errorf("handle %x has tag %x and suffix %q, and the plain one has tag %x", handle, tag, keyCursorSuffix(handle), before)
			}
		}
	}
}
