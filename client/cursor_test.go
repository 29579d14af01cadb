package client

import (
	"context"
	"reflect"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/numbering"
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
	m := &sharding.Map{Cluster: 5}
	for _, id := range []uint64{7, timed, timed | sharding.OneSlot} {
		cursor := cursorsOf(bucketid.Handle(id, 1), m, false).ofKey("a")
		for what, c := range map[string]struct {
			f    cursorFormat
			want bool
		}{
			"its plain handle":    {cursorsOf(id, m, false), true},
			"a renamed bucket":    {cursorsOf(bucketid.Handle(id, 2), m, false), true},
			"a recovered cluster": {cursorsOf(id, &sharding.Map{Cluster: numbering.RecoveredCluster(5, 1<<40)}, false), true},
			"an undo":             {cursorsOf(bucketid.Handle(id, 3), m, true), false},
			"a replacement":       {cursorsOf(bucketid.Handle(id+1, 2), m, true), false},
			"a restored bucket":   {cursorsOf(bucketid.Handle(id+1, 2), m, false), false},
			"a counted bucket":    {cursorsOf(7, &sharding.Map{Cluster: 6}, false), false},
		} {
			if got := c.f.accepts(cursor); got != c.want {
				t.Errorf("%s accepts the cursor of bucket %x: got %v, want %v", what, id, got, c.want)
			}
		}
	}
}

func TestKeysAtTheNextCursorMoveToTheNextPage(t *testing.T) {
	f := cursorsOf(bucketid.Handle(7, 2), nil, true)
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
