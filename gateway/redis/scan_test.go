package redis_test

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/codec"
)

// hashed is a store whose keys have hashes chosen by the test: a key consists of its hash and a number.
type hashed struct {
	keys map[uint64][]string
	page int // number of keys; those with the same hash stay together
}

func (h *hashed) ListFiltered(_ context.Context, _, cursor uint64, _ coordinator.Filter) (page coordinator.Page, err error) {
	for _, hash := range slices.Sorted(maps.Keys(h.keys)) {
		switch {
		case hash < cursor:
		case len(page.Keys) >= h.page:
			page.Next = hash
			return page, nil
		default:
			page.Keys = append(page.Keys, h.keys[hash]...)
		}
	}
	return page, nil
}

// TestScansAreWhole: whatever the hashes are, a scan ends after it has returned every key, and its cursors fit into a
// floating-point number. This also holds if a node of the first version, whose cursors are whole hashes, returns the
// first or the last pages.
// It runs in real time, because package rapid asks for the deadline of the test.
func TestScansAreWhole(t *testing.T) {
	for _, format := range []int{codec.OldestVersion, codec.CursorsVersion} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) { testScansAreWhole(t, format) })
	}
}

func testScansAreWhole(t *testing.T, format int) {
	fake, store := &hashed{}, newSpreadStore().store()
	store.Search, store.Format = fake, func() int { return format }
	w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
	scan := func(t *rapid.T, cursor uint64, count int) (keys []string, next uint64) {
		w.send(fmt.Sprintf("scan %d count %d\r\n", cursor, count))
		answer := strings.Split(w.answer(), "\r\n")
		next, err := strconv.ParseUint(answer[2], 10, 64)
		if err != nil || next >= 1<<53 {
			t.Fatalf("SCAN %d: got cursor %s, %v, want at most 2^53-1", cursor, answer[2], err)
		}
		for i := 5; i < len(answer); i += 2 {
			keys = append(keys, answer[i])
		}
		return keys, next
	}
	first := func(cursor uint64) ([]string, uint64) {
		page, _ := fake.ListFiltered(t.Context(), 0, cursor, coordinator.Filter{})
		return page.Keys, page.Next
	}
	rapid.Check(t, func(t *rapid.T) {
		// Adjacent hashes have the same top bits, and small hashes look like short cursors.
		begin := rapid.SampledFrom([]uint64{0, 1 << 30, 1<<52 - 3, 1 << 52, 1<<52 + 1<<28, 1 << 53, 1 << 63, math.MaxUint64 - 1<<30, 0xa2a1cb3a43271b8e})
		hash := rapid.Custom(func(t *rapid.T) uint64 {
			return begin.Draw(t, "begin") + rapid.Uint64Range(0, 1<<rapid.IntRange(0, 29).Draw(t, "bits")).Draw(t, "more")
		})
		fake.keys, fake.page = make(map[uint64][]string), rapid.IntRange(1, 5).Draw(t, "page")
		missing := make(map[string]bool)
		for i, hash := range rapid.SliceOfN(hash, 0, 40).Draw(t, "hashes") {
			key := fmt.Sprintf("%x-%d", hash, i)
			fake.keys[hash] = append(fake.keys[hash], key)
			missing[key] = true
		}
		old, change := rapid.Bool().Draw(t, "a node of the first version begins"), rapid.IntRange(0, 10).Draw(t, "page of the change")
		if format >= codec.CursorsVersion { // every node knows tags
			old, change = false, math.MaxInt
		}
		cursor, count := uint64(0), rapid.IntRange(1, 20).Draw(t, "count")
		for page := 0; page == 0 || cursor != 0; page++ {
			if page > 2*(1+len(fake.keys)) {
				t.Fatalf("the scan goes on after %d pages, at %d", page, cursor)
			}
			if page >= change && (!old || cursor>>40 != 1<<12) { // one in 16 million whole hashes is mistaken for a short cursor
				old, change = !old, math.MaxInt
			}
			var keys []string
			if old {
				keys, cursor = first(cursor)
			} else {
				keys, cursor = scan(t, cursor, count)
			}
			for _, key := range keys {
				delete(missing, key)
			}
		}
		if len(missing) > 0 {
			t.Fatalf("missing: %q", slices.Sorted(maps.Keys(missing)))
		}
	})
}
