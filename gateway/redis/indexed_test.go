package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// observedSearch counts the pages that are not from an index, and can pretend that shards have none yet.
type observedSearch struct {
	*coordinator.Coordinator
	unsorted atomic.Int64
	building atomic.Bool
}

func (o *observedSearch) ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	if f.Order == coordinator.AnyOrder && o.building.Load() {
		f.Order = coordinator.ByHash
	}
	page, err := o.Coordinator.ListFiltered(ctx, bucket, cursor, f)
	if err == nil && !page.Sorted {
		o.unsorted.Add(1)
	}
	return page, err
}

func checkOrderedSearch(t *testing.T, store redis.Store) {
	search := &observedSearch{Coordinator: store.Search.(*coordinator.Coordinator)}
	store.Search = search
	testkit.Must(t, search.CreateBucketWith(t.Context(), "ordered", kv.BucketOptions{OneSlot: true, Ordered: true}))
	testkit.Await(t, "all shards have the index", func() bool {
		info, err := search.BucketInfo(t.Context(), "ordered")
		testkit.Must(t, err)
		return info.Indexing == 0
	})
	w := dial(t, serve(t, redis.Config{Store: store, Databases: map[int]string{0: "ordered"}}).Addr().String())
	var keys []string
	for i := range 1100 {
		keys = append(keys, fmt.Sprintf("k%04d", i))
	}
	w.expect("mset "+strings.Join(keys, " v ")+" v \"b\\xff1\" v\r\n", "+OK")
	// ask returns the strings of a reply.
	ask := func(command string) []string {
		w.send(command + "\r\n")
		return slices.DeleteFunc(strings.Fields(w.answer()), func(word string) bool { return word[0] == '*' || word[0] == '$' })
	}
	for command, want := range map[string][]string{
		"scan 0 match k0*":           append([]string{"0"}, keys[:1000]...),
		"scan 0 match k* count 1100": append([]string{"0"}, keys...),
		"scan 0 match k0[12]99":      {"0", "k0199", "k0299"},
		"scan 0 match none*":         {"0"},
		`keys "b\xff*"`:              {"b\xff1"},
		"keys k*":                    keys,
	} {
		if got := ask(command); !slices.Equal(got, want) || search.unsorted.Load() > 0 {
			t.Errorf("%s: got %.20q with %d pages in hash order, want %d strings from the index", command, got, search.unsorted.Load(), len(want))
		}
	}
	scan := func(pattern string) (all []string) {
		for cursor, more := "0", true; more; more = cursor != "0" {
			page := ask("scan " + cursor + " match " + pattern)
			cursor, all = page[0], append(all, page[1:]...)
		}
		return slices.Compact(slices.Sorted(slices.Values(all)))
	}
	if got := scan("k*"); !slices.Equal(got, keys) || search.unsorted.Load() == 0 {
		t.Errorf("more than a page: got %d keys, want %d, in hash order", len(got), len(keys))
	}
	search.building.Store(true)
	if got := scan("k00*"); !slices.Equal(got, keys[:100]) {
		t.Errorf("while the index is built: got %q, want 100 keys", got)
	}
}
