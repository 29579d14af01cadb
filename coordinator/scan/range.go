package scan

import (
	"context"
	"errors"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// PageKeys is how many keys a list returns at once: enough to make the cost of the round trip
	// negligible.
	PageKeys = 1000
	// mergedKeys is how many keys a range requests from all shards together, but minMerged from each. It
	// keeps at most half as many again: typically 1 MiB; with the longest keys, 96 MiB.
	mergedKeys = 16 << 10
	minMerged  = 16
	// mergedAtOnce is how many requests of a range are in flight. A node reserves a whole page for each.
	mergedAtOnce = 16
)

// Range yields the keys of an ordered bucket's range in byte order, in pages of 1 to PageKeys keys. It
// stops after limit keys if that is positive, and after the first error. The error is kv.ErrInvalid if the bucket
// is not ordered.
//
// A range is not a snapshot: it yields keys that are set or deleted meanwhile once or not at all, and all others
// exactly once, even if shards split. m only says which requests can begin in parallel: it may be outdated or nil.
func Range(ctx context.Context, m *sharding.Map, list ListFunc, keys kv.Range, limit int) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		g := merge{list: list, filter: RangeFilter(keys), left: limit}
		g.begin(m, keys.From)
		for len(g.sources) > 0 {
			if err := g.refill(ctx); err != nil {
				yield(nil, err)
				return
			}
			for page := range slices.Chunk(g.take(), PageKeys) {
				if !yield(page, nil) {
					return
				}
			}
		}
	}
}

// IsOrdered reports whether a bucket is ordered. Unlike BucketInfo, it takes one request to one shard, for an
// empty range, and works without the meta group.
func IsOrdered(ctx context.Context, list ListFunc) (bool, error) {
	p, err := list(ctx, 0, wire.Filter{Order: wire.ByKey, From: "a", To: "a", Until: 1})
	if errors.Is(err, kv.ErrInvalid) {
		return false, nil
	}
	return p.Sorted, err
}

// RangeFilter returns the filter for the sorted pages of a range.
func RangeFilter(r kv.Range) wire.Filter {
	return wire.Filter{Order: wire.ByKey, Prefix: r.Prefix, From: r.From, To: r.To}
}

// merge merges the sorted pages of all hashes.
type merge struct {
	list    ListFunc
	filter  wire.Filter
	left    int // keys until the limit; not positive if there is none
	sources []*source
}

// source has the keys of some hashes.
type source struct {
	keys []string // received, sorted
	rest *stretch // its larger keys; nil if there are none
}

func (g *merge) begin(m *sharding.Map, from string) {
	if m == nil {
		g.sources = []*source{{rest: &stretch{from: from}}}
		return
	}
	for i := range m.Groups {
		slots := m.Groups[i].Range
		g.sources = append(g.sources, &source{rest: &stretch{cursor: sharding.FirstHash(slots.First), until: slots.Next(), from: from}})
	}
}

// refill requests a page for each source that is running low, so that they don't run out one after the other.
// Hashes that a page does not cover become another source.
func (g *merge) refill(ctx context.Context) error {
	f := g.filter
	f.Most = min(PageKeys, max(minMerged, mergedKeys/len(g.sources)))
	if g.left > 0 {
		f.Most = min(f.Most, g.left)
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(mergedAtOnce)
	uncovered := make([]*stretch, len(g.sources))
	for i, s := range g.sources {
		if s.rest == nil || len(s.keys) > f.Most/2 {
			continue
		}
		all.Go(func() error {
			p, err := s.rest.list(ctx, g.list, f)
			if err == nil {
				s.keys = append(s.keys, p.Keys...)
				s.rest, uncovered[i] = s.rest.after(&p)
			}
			return err
		})
	}
	err := all.Wait()
	for _, rest := range uncovered {
		if rest != nil {
			g.sources = append(g.sources, &source{rest: rest})
		}
	}
	return err
}

// take removes and returns the keys that are smaller than all keys still to be received.
func (g *merge) take() (keys []string) {
	var first *stretch
	for _, s := range g.sources {
		if s.rest != nil && (first == nil || s.rest.from < first.from) {
			first = s.rest
		}
	}
	for _, s := range g.sources {
		n := len(s.keys)
		if first != nil {
			n, _ = slices.BinarySearch(s.keys, first.from)
		}
		keys = append(keys, s.keys[:n]...)
		s.keys = slices.Delete(s.keys, 0, n)
	}
	g.sources = slices.DeleteFunc(g.sources, func(s *source) bool { return s.rest == nil && len(s.keys) == 0 })
	slices.Sort(keys)
	if g.left > 0 && len(keys) >= g.left {
		g.sources = nil
		return keys[:g.left]
	}
	g.left -= len(keys)
	return keys
}
