package fsm

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestShardsKeepTheLatestOrder(t *testing.T) {
	d := manyKeys(t, openMem(t), 1)
	run1(t, d, order(1, 4, false))
	if got, want := d.Order(1), (Order{Bucket: 1, Since: 5, Ordered: true}); got != want {
		t.Errorf("after an earlier decision: %+v, want %+v", got, want)
	}
	run1(t, d, kv.AppendDrop(nil, 1))
	run1(t, d, order(1, 6, true))
	if got := d.Order(1); got != (Order{}) {
		t.Errorf("a dropped bucket has %+v", got)
	}
}

func TestCatalogueDecidesOrders(t *testing.T) {
	c := catalogueOf(t, openMem(t))
	var entries []Entry
	for i, command := range [][]byte{
		AppendMakeBucket(nil, "a", kv.BucketOptions{Ordered: true, HashTags: true}),
		AppendMakeBucket(nil, "b", kv.BucketOptions{Ordered: true}), AppendDeleteBucket(nil, "b", 0),
		AppendCreateBucket(nil, "c"), AppendOrderBucket(nil, "c", true), AppendOrderBucket(nil, "c", false),
	} {
		entries = append(entries, Entry{Index: uint64(i + 1), Term: 1, Command: command})
	}
	apply(t, c, entries...)
	wantResult(t, "a deleted bucket", c.Apply([]Entry{{Index: 7, Command: AppendOrderBucket(nil, "b", true)}})[0], 0, kv.ErrNoSuchStore)
	want := []Order{{Bucket: 3, Since: 6}, {Bucket: sharding.HashTags | 1, Since: 1, Ordered: true}}
	if got, err := c.Orders(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	m := testMap(t)
	m.Epoch, want[0].Since, want[1].Since = 100, 100, 100
	if err := c.Refound(m, 100, nil); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Orders(); err != nil || !slices.Equal(got, want) {
		t.Errorf("after a recovery: %+v, %v, want %+v", got, err, want)
	}
}
