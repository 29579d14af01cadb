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

func TestCursorsAreHashesUntilTheFirstReplacement(t *testing.T) {
	for name, b := range map[string]*Bucket{
		"plain":    pinnedBucket(7, 7),
		"created":  pinnedBucket(bucketid.Handle(7, 1), 7),
		"restored": pinnedBucket(bucketid.Handle(7, 2), bucketid.Handle(7, 2)),
		"replaced": pinnedBucket(bucketid.Handle(7, 2), 6),
	} {
		if got, want := b.Cursor("a") == sharding.HashString(7, "a"), name != "replaced"; got != want {
			t.Errorf("%s: the cursor is the hash: got %v, want %v", name, got, want)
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
