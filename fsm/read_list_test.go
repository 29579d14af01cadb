package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// crafted puts pairs of bucket 1 into shard 1 under hashes that are not theirs, because real keys
// with the same hash are hard to find.
func crafted(t tb, s *Store, hashes map[uint64][]string) {
	t.Helper()
	for hash, keys := range hashes {
		for _, key := range keys {
			row := binary.BigEndian.AppendUint64(nil, 1)
			if err := s.db.Set(layout.AppendPairKey(nil, 1, 1, hash, key), row, pebble.NoSync); err != nil {
				t.Fatalf("%v", err)
			}
		}
	}
}

func TestList(t *testing.T) {
	const last = math.MaxUint64
	long := strings.Repeat("x", 100)
	for _, c := range []struct {
		name              string
		rows              map[uint64][]string
		cursor            uint64
		maxKeys, maxBytes int
		keys              string
		next              uint64
		err               error
	}{
		{"no keys", nil, 0, 3, 100, "", 0, nil},
		{"all of them", map[uint64][]string{5: {"a"}, 7: {"b"}}, 0, 3, 100, "a b", 0, nil},
		{"exactly all", map[uint64][]string{5: {"a"}, 7: {"b"}}, 0, 2, 100, "a b", 0, nil},
		{"in the order of their hashes", map[uint64][]string{7: {"a"}, 5: {"b"}, 1 << 60: {"c"}}, 0, 3, 100, "b a c", 0, nil},
		{"some", map[uint64][]string{5: {"a"}, 7: {"b"}, 9: {"c"}}, 0, 2, 100, "a b", 9, nil},
		{"from a hash on", map[uint64][]string{5: {"a"}, 7: {"b"}, 9: {"c"}}, 7, 3, 100, "b c", 0, nil},
		{"from after a hash on", map[uint64][]string{5: {"a"}, 7: {"b"}, 9: {"c"}}, 8, 3, 100, "c", 0, nil},
		{"past the last", map[uint64][]string{5: {"a"}}, 6, 3, 100, "", 0, nil},
		{"the empty key", map[uint64][]string{5: {""}, 7: {"b"}}, 0, 1, 100, "", 7, nil},
		{"the last hash", map[uint64][]string{5: {"a"}, last: {"b"}}, 6, 1, 100, "b", 0, nil},
		{"before the last hash", map[uint64][]string{last - 1: {"a"}, last: {"b"}}, 0, 1, 100, "a", last, nil},
		{"a hash as a whole", map[uint64][]string{5: {"a", "b", "c"}, 7: {"d"}}, 0, 3, 100, "a b c", 7, nil},
		{"a hash alone", map[uint64][]string{5: {"a", "b", "c"}, 7: {"d"}}, 0, 1, 100, "a b c", 7, nil},
		{"a hash alone, at the end", map[uint64][]string{5: {"a", "b", "c"}}, 0, 1, 100, "a b c", 0, nil},
		{"not a part of a hash", map[uint64][]string{5: {"a"}, 7: {"b", "c", "d"}}, 0, 3, 100, "a", 7, nil},
		{"not a part of the last hash", map[uint64][]string{5: {"a"}, last: {"b", "c", "d"}}, 0, 3, 100, "a", last, nil},
		{"bytes enough", map[uint64][]string{5: {"aaaa"}, 7: {"bbbb"}}, 0, 3, 8, "aaaa bbbb", 0, nil},
		{"bytes for one", map[uint64][]string{5: {"aaaa"}, 7: {"bbbb"}}, 0, 3, 7, "aaaa", 7, nil},
		{"bytes for a part of a hash", map[uint64][]string{5: {"aa"}, 7: {"bb", "cc"}}, 0, 9, 5, "aa", 7, nil},
		{"too large a key", map[uint64][]string{5: {long}}, 0, 3, 99, "", 0, kv.ErrTooLarge},
		{"too large a hash", map[uint64][]string{5: {"aa", "bb", "cc"}}, 0, 1, 5, "", 0, kv.ErrTooLarge},
		{"too large a hash, later", map[uint64][]string{5: {"a"}, 7: {"aa", "bb", "cc"}}, 0, 9, 5, "a", 7, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := openMem(t)
			d := leading(t, s, 1)
			mustApply(t, d, set(2, 2, "another bucket", ""))
			mustApply(t, leading(t, s, 2), set(2, 1, "another shard", ""))
			crafted(t, s, c.rows)
			keys, next, err := listed(d, Listing{Bucket: 1, Cursor: c.cursor, MaxKeys: c.maxKeys, MaxBytes: c.maxBytes})
			if got := strings.Join(keys, " "); got != c.keys || next != c.next || !errors.Is(err, c.err) {
				t.Errorf("listed %q, next %d, %v, want %q, %d, %v", got, next, err, c.keys, c.next, c.err)
			}
		})
	}
}

// listed returns a page of all keys.
func listed(d *Data, l Listing) (keys []string, next uint64, err error) {
	p, err := d.List(context.Background(), &l)
	return p.Keys, p.Next, err
}

// Keys with a prefix are found, or counted, by looking at a few pairs at a time.
func TestListingsAreFiltered(t *testing.T) {
	rows := map[uint64][]string{3: {"a/1"}, 5: {"b/1", "a/2"}, 7: {"b/2"}, 9: {"a"}, 11: {"b/3"}, 13: {"a/3"}}
	const size = layout.PairBytes + 3 + layout.VersionBytes // size of a pair
	for _, c := range []struct {
		name string
		Listing
		want string
	}{
		{"those with the prefix", Listing{Prefix: "a/", MaxKeys: 9}, "a/1 a/2 a/3, 0 to 0"},
		{"all", Listing{MaxKeys: 9}, "a/1 a/2 b/1 b/2 a b/3 a/3, 0 to 0"},
		{"none", Listing{Prefix: "a/1/", MaxKeys: 9}, ", 0 to 0"},
		{"a page", Listing{Prefix: "a/", MaxKeys: 2}, "a/1 a/2, 0 to 7"},
		{"from a hash on", Listing{Prefix: "a/", Cursor: 6, MaxKeys: 9}, "a/3, 0 to 0"},
		{"as many as are looked at", Listing{Prefix: "a/", MaxKeys: 9, MaxRows: 3}, "a/1 a/2, 0 to 7"},
		{"all of a hash are looked at", Listing{Prefix: "b/", MaxKeys: 9, MaxRows: 2}, "b/1, 0 to 7"},
		{"none of those looked at", Listing{Prefix: "a/", Cursor: 7, MaxKeys: 9, MaxRows: 2}, ", 0 to 11"},
		{"as many bytes as are read", Listing{Prefix: "a/", MaxKeys: 9, MaxRead: 3*size + 1}, "a/1 a/2, 0 to 9"},
		{"their number", Listing{Prefix: "a/", Count: true}, ", 3 to 0"},
		{"the number of all", Listing{Count: true}, ", 7 to 0"},
		{"the number of some", Listing{Prefix: "b", Count: true, MaxRows: 4}, ", 2 to 9"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := openMem(t)
			d := leading(t, s, 1)
			crafted(t, s, rows)
			c.Bucket, c.MaxBytes = 1, 100
			p, err := d.List(t.Context(), &c.Listing)
			if got := fmt.Sprintf("%s, %d to %d", strings.Join(p.Keys, " "), p.Count, p.Next); got != c.want || err != nil {
				t.Errorf("got %s, %v, want %s", got, err, c.want)
			}
		})
	}
}

// Keys that expire are counted, with what is left of their time, and those that have expired are not.
func TestExpiringKeysAreCounted(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	crafted(t, s, map[uint64][]string{3: {"a"}})
	const now = 1000
	runAt(t, d, now, codec.AppendSetFor(nil, codec.Origin{}, 2, time.Hour, []kv.Pair{{Key: "makes a sweep due"}}))
	for hash, end := range map[uint64]uint64{5: now + 100, 7: now + 300, 9: now} {
		row := binary.BigEndian.AppendUint64(nil, 1|layout.ExpiryMark)
		row = binary.BigEndian.AppendUint64(row, end)
		if err := s.db.Set(layout.AppendPairKey(nil, 1, 1, hash, "k"), row, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	p, err := d.List(t.Context(), &Listing{Bucket: 1, Count: true, Expiring: true})
	if err != nil || p.Count != 3 || p.Expiring != 2 || p.TTLs != 400 {
		t.Errorf("got %+v, %v, want 3 keys of which 2 expire, in 400 ms together", p, err)
	}
}

// TestListingUnderChurn lists a bucket in pages while keys come and go: keys that exist all the
// time are listed once, others at most once, and none that never existed.
func TestListingUnderChurn(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := openOn(t, vfs.NewMem())
		defer closeStore(t, s)
		d := leading(t, s, 1)
		names := make([]string, 24)
		for i := range names {
			names[i] = fmt.Sprintf("key-%d", i)
		}
		unchanged := rapid.SliceOfDistinct(rapid.SampledFrom(names), func(k string) string { return k }).Draw(t, "steady")
		churn := func() {
			for _, key := range rapid.SliceOfN(rapid.SampledFrom(names), 0, 5).Draw(t, "churn") {
				if rapid.Bool().Draw(t, "comes") {
					mustApply(t, d, set(d.Position().Index+1, 1, key, "v"))
				} else if !slices.Contains(unchanged, key) {
					mustApply(t, d, del(d.Position().Index+1, 1, key))
				}
			}
		}
		for _, key := range unchanged {
			mustApply(t, d, set(d.Position().Index+1, 1, key, "v"))
		}
		churn()
		seen := make(map[string]int)
		for cursor, more := uint64(0), true; more; more = cursor != 0 {
			maxKeys := rapid.IntRange(1, 5).Draw(t, "page")
			keys, next, err := listed(d, Listing{Bucket: 1, Cursor: cursor, MaxKeys: maxKeys, MaxBytes: 1 << 10})
			if err != nil || len(keys) > maxKeys || next != 0 && len(keys) != maxKeys {
				t.Fatalf("from %x: %q, %v, want %d keys unless at the end", cursor, keys, err, maxKeys)
			}
			for _, key := range keys {
				if hash := sharding.HashString(1, key); hash < cursor || next != 0 && hash >= next {
					t.Fatalf("key %q of hash %x is on the page from %x to %x", key, hash, cursor, next)
				}
				seen[key]++
			}
			cursor = next
			churn()
		}
		for _, key := range names {
			if n := seen[key]; n > 1 || n == 0 && slices.Contains(unchanged, key) {
				t.Errorf("key %q was listed %d times", key, n)
			}
			delete(seen, key)
		}
		if len(seen) > 0 {
			t.Errorf("listed too: %v", seen)
		}
	})
}
