package client

import (
	"context"
	"reflect"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func pinnedBucket(handle, origin uint64) *Bucket {
	lookUp := func(context.Context, wire.BucketOp) (uint64, uint64, error) { return handle, origin, nil }
	ref, _ := names.Open(context.Background(), kv.Linearizable, lookUp)
	return &Bucket{pinned: handle, ref: ref}
}

func TestCursorsBelongToTheirContents(t *testing.T) {
	const timed = 1 << 50
	for _, id := range []uint64{7, timed, timed | sharding.OneSlot} {
		first := pinnedBucket(bucketid.Handle(id, 1), id).cursors()
		if plain := pinnedBucket(id, id).cursors(); plain.tag != first.tag {
			t.Errorf("bucket %x has the tags %x and %x, want the same one for its plain handle", id, plain.tag, first.tag)
		}
		for _, other := range []uint64{bucketid.Handle(id, 2), bucketid.Handle(id+1, 1), bucketid.Handle(id+1, 2)} {
			if pinnedBucket(other, id).cursors().accepts(first.ofKey("a")) {
				t.Errorf("handle %x accepts the cursors of bucket %x", other, id)
			}
		}
		if restored := bucketid.Handle(id+1, 2); pinnedBucket(restored, restored).cursors().accepts(first.ofKey("a")) {
			t.Errorf("a restored bucket accepts the cursors of bucket %x", id)
		}
	}
}

func TestKeysAtTheNextCursorMoveToTheNextPage(t *testing.T) {
	f := pinnedBucket(bucketid.Handle(7, 2), 6).cursors()
	search := func(yield func(coordinator.Page, error) bool) {
		for _, keys := range [][]string{{"a", "b"}, {"c", "d"}} {
			yield(coordinator.Page{Keys: keys, Next: sharding.HashString(7, keys[1]) + 1}, nil)
		}
	}
	var got []Page
	f.yieldPages(search, func(p Page, _ error) bool {
		got = append(got, p)
		return true
	})
	want := []Page{{[]string{"a"}, f.ofKey("b")}, {[]string{"b", "c"}, f.ofKey("d")}, {[]string{"d"}, 0}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFollowingAllocatesNothing(t *testing.T) {
	b, ctx := &Bucket{ref: pinnedBucket(7, 7).ref}, t.Context()
	allocs := testing.AllocsPerRun(1000, func() {
		withHandle(ctx, b, kv.Linearizable, func(handle uint64) (uint64, error) { return handle + b.pinned, nil })
	})
	if allocs != 0 {
		t.Errorf("got %v allocations for a call, want 0", allocs)
	}
}
