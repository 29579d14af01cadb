package client

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// parallelSearches is how many shards are searched in parallel, which also bounds how many pages can wait
// for the caller. A page typically has about ten thousand bytes; with the longest keys, 8 MiB.
const parallelSearches = 16

// shardRange is the part of a listing that one shard has: the hashes in [from, to); to is 0 for the
// last shard.
type shardRange struct {
	from, to uint64
	found    chan searchResult
	whole    bool // found was closed because the range was listed completely
}

type searchResult struct {
	coordinator.Page
	err error
}

// shardRanges returns the ranges of a bucket from a cursor on, in the order of their hashes.
func shardRanges(m *sharding.Map, cursor uint64) []*shardRange {
	var all []*shardRange
	for _, g := range m.Groups {
		s := &shardRange{from: sharding.FirstHash(g.Range.First), to: g.Range.Next(), found: make(chan searchResult)}
		s.from = max(s.from, cursor)
		if s.from < s.to || s.to == 0 {
			all = append(all, s)
		}
	}
	return all
}

// search lists the keys that pass the filter from a cursor on, shard by shard. While the caller
// reads one shard's keys, it already searches the next shards.
func (b *Bucket) search(ctx context.Context, cursor uint64, f coordinator.Filter) iter.Seq2[coordinator.Page, error] {
	return func(yield func(coordinator.Page, error) bool) {
		if err := b.awaitHandle(ctx); err != nil {
			yield(coordinator.Page{}, err)
			return
		}
		ctx, stop := context.WithCancel(ctx)
		var all sync.WaitGroup
		defer all.Wait()
		defer stop()
		left := shardRanges(b.conn.coord.Map(), cursor)
		next := left // ranges that are not being searched yet
		for ; len(left) > 0; left = left[1:] {
			for ; len(next) > 0 && len(left)-len(next) < parallelSearches; next = next[1:] {
				s := next[0]
				all.Go(func() { b.searchShard(ctx, s, f) })
			}
			for found := range left[0].found {
				if !yield(found.Page, found.err) || found.err != nil {
					return
				}
			}
			if !left[0].whole { // the caller's ctx has ended
				yield(coordinator.Page{}, fmt.Errorf("%w: %w", kv.ErrUnavailable, cause.Of(ctx)))
				return
			}
		}
	}
}

// searchShard sends the keys of a range, or their number, in full pages.
func (b *Bucket) searchShard(ctx context.Context, s *shardRange, f coordinator.Filter) {
	defer close(s.found)
	send := func(found searchResult) (more bool) {
		select {
		case s.found <- found:
			return found.err == nil
		case <-ctx.Done():
			return false
		}
	}
	var page coordinator.Page
	bytes := 0
	for walk := scan.NewWalk(b.list, f, s.from, s.to); !walk.Done(); {
		p, err := walk.Next(ctx)
		if err != nil {
			_ = (len(page.Keys) == 0 || send(searchResult{Page: page})) && send(searchResult{err: err})
			return
		}
		page.Keys = append(page.Keys, p.Keys...)
		page.Count = page.Count + p.Count
		page.Next = p.Next
		for _, key := range p.Keys {
			bytes += len(key)
		}
		s.whole = walk.Done()
		if s.whole && len(page.Keys)+page.Count > 0 || len(page.Keys) >= coordinator.PageKeys || bytes >= coordinator.PageBytes {
			if !send(searchResult{Page: page}) {
				s.whole = false
				return
			}
			page, bytes = coordinator.Page{Next: p.Next}, 0
		}
	}
}

// list makes one request.
func (b *Bucket) list(ctx context.Context, cursor uint64, f coordinator.Filter) (_ coordinator.Page, err error) {
	ctx, call := b.begin(ctx, "list-keys", 0)
	defer call.end(&err)
	return withHandle(ctx, b, b.level, func(handle uint64) (coordinator.Page, error) {
		return b.reads.ListFiltered(ctx, handle, cursor, f)
	})
}
