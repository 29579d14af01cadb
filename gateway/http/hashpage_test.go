package httpapi

import (
	"errors"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestAKeyThatACursorCannotSeparateMovesToTheNextPage(t *testing.T) {
	const bucket = 1_798_761_600_000_000
	hash := sharding.HashString(bucket, "k")
	f := cursorsOf(bucket, nil, codec.CursorsVersion)
	mask, tag := f.mask, f.tag
	p := hashPage{cursors: f, bucket: bucket, keys: []string{"k"}, next: hash + 1}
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
		for _, version := range []int{codec.OldestVersion, codec.CursorsVersion} {
			before := cursorsOf(plain, nil, version)
			for generation, valid := range map[uint8]bool{1: true, 2: false} {
				handle := bucketid.Handle(plain, generation)
				if f := cursorsOf(handle, nil, version); (f.tag == before.tag) != valid || (f.suffix == before.suffix) != valid {
					t.Errorf("in format %d, handle %x has the cursors %+v, and the plain one %+v", version, handle, f, before)
				}
			}
		}
	}
}

func TestCursorsOfOtherBucketsDiffer(t *testing.T) {
	for _, id := range []uint64{1, 1_798_761_600_000_000} {
		own, other := cursorsOf(bucketid.Handle(id, 1), nil, codec.CursorsVersion), cursorsOf(bucketid.Handle(id+1, 1), nil, codec.CursorsVersion)
		if own.tag == other.tag || own.suffix == other.suffix {
			t.Errorf("bucket %d has the cursors %+v, and the next one %+v", id, own, other)
		}
	}
	if old := cursorsOf(bucketid.Handle(1, 1), nil, codec.OldestVersion); old != (cursorFormat{}) {
		t.Errorf("got %+v, want the cursors that nodes of 1.6.0 accept", old)
	}
}
