package catalogue_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestCatalogueDecidesOrders(t *testing.T) {
	c := catalogueOf(t, openMem(t))
	var entries []fsm.Entry
	for i, command := range [][]byte{
		catalogue.AppendMakeBucket(nil, "a", kv.BucketOptions{Ordered: true, HashTags: true}),
		catalogue.AppendMakeBucket(nil, "b", kv.BucketOptions{Ordered: true}), catalogue.AppendDeleteBucket(nil, "b", 0),
		catalogue.AppendCreateBucket(nil, "c"), catalogue.AppendOrderBucket(nil, "c", true), catalogue.AppendOrderBucket(nil, "c", false),
	} {
		entries = append(entries, fsm.Entry{Index: uint64(i + 1), Term: 1, Command: command})
	}
	apply(t, c, entries...)
	if r := run(c, 7, catalogue.AppendOrderBucket(nil, "b", true))[0]; r.Value != 0 || !errors.Is(r.Err, kv.ErrNoSuchStore) {
		t.Errorf("a deleted bucket: got %+v, want %v", r, kv.ErrNoSuchStore)
	}
	want := []catalogue.Order{{Bucket: 3, Since: 6}, {Bucket: sharding.HashTags | 1, Since: 1, Ordered: true}}
	if got, err := c.Orders(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	m := testMap(t)
	m.Epoch = 100
	want[0].Since, want[1].Since = m.Epoch, m.Epoch
	if err := c.Refound(m, 100, nil); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Orders(); err != nil || !slices.Equal(got, want) {
		t.Errorf("after a recovery: %+v, %v, want %+v", got, err, want)
	}
}
