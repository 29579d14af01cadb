package scan

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const testBucket = 7

func hashOf(key string) uint64 { return sharding.HashString(testBucket, key) }

// twoShards lists keys in pages of four. A shard sorts them if it has an index, or continues a sorted page.
func twoShards(keys []string, indexed func() bool) ListFunc {
	const pageKeys, secondShard = 4, 1 << 63
	return func(_ context.Context, cursor uint64, f wire.Filter) (p wire.Page, _ error) {
		p.Sorted = f.Order == wire.AnyOrder && (f.From != "" || indexed())
		for _, key := range keys {
			h := hashOf(key)
			if h >= cursor && h&secondShard == cursor&secondShard && key >= f.From && (f.Until == 0 || h < f.Until) {
				p.Keys = append(p.Keys, key)
			}
		}
		if cursor < secondShard {
			p.Next = secondShard
		}
		slices.Sort(p.Keys)
		if !p.Sorted {
			slices.SortFunc(p.Keys, func(a, b string) int { return cmp.Compare(hashOf(a), hashOf(b)) })
		}
		switch {
		case len(p.Keys) <= pageKeys:
			return p, nil
		case p.Sorted:
			p.NextKey = p.Keys[pageKeys]
		default:
			p.Next = hashOf(p.Keys[pageKeys])
		}
		p.Keys = p.Keys[:pageKeys]
		return p, nil
	}
}

// Walks that each continue from the encoded rest of the previous one list every key once.
func TestRestsContinueAWalk(t *testing.T) {
	keys := []string{""}
	for i := range 120 { // some are prefixes of others
		keys = append(keys, fmt.Sprint("é", i))
	}
	slices.Sort(keys)
	calls := 0
	for name, c := range map[string]struct {
		order   wire.KeyOrder
		indexed func() bool
	}{
		"by hash":          {wire.ByHash, nil},
		"sorted":           {wire.AnyOrder, func() bool { return true }},
		"an index is made": {wire.AnyOrder, func() bool { calls++; return calls%5 == 0 }},
	} {
		for take := 1; take <= 4; take++ {
			var got []string
			for rest := Everything(); len(got) <= len(keys); {
				w := rest.Walk(twoShards(keys, c.indexed), wire.Filter{Order: c.order})
				if w.Done() {
					break
				}
				p, err := w.Next(t.Context())
				testkit.Must(t, err)
				n := min(take, len(p.Keys))
				got = append(got, p.Keys[:n]...)
				var b []byte
				for _, number := range w.RestAfter(testBucket, &p, n).Append(nil) {
					b = binary.AppendUvarint(b, number)
				}
				d := codec.NewDecoder(b)
				rest = DecodeRest(d)
				testkit.Must(t, d.Finish())
			}
			slices.Sort(got)
			if !slices.Equal(got, keys) {
				t.Errorf("%s, %d at a time: got %q", name, take, got)
			}
		}
	}
}
