package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/manykv/manykv/kv"
)

// sortBytes is half the memory that sorting uses: enough for about a million keys of 50 bytes.
const sortBytes = 64 << 20

// SortedKeys is Keys in byte order. In an ordered bucket, it is RangeKeys. Otherwise it yields the first
// key after the nodes have examined the whole bucket. Sorting then uses at most 128 MiB of memory; for
// each further 64 MiB of keys, the nodes examine the bucket again.
func (b *Bucket) SortedKeys(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[string, error] {
		return b.sortedKeys(ctx, prefix)
	})
}

func (b *Bucket) sortedKeys(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var last string
		var begun, unordered bool
		for key, err := range b.RangeKeys(ctx, kv.Range{Prefix: prefix}) {
			unordered = errors.Is(err, kv.ErrInvalid)
			if unordered {
				break
			}
			last, begun = key, true
			if !yield(key, err) {
				return
			}
		}
		if !unordered {
			return
		}
		for key, err := range sorted(func() iter.Seq2[string, error] { return b.Keys(ctx, prefix) }, sortBytes) {
			repeated := err == nil && begun && key <= last // the bucket has stopped being ordered meanwhile
			if !repeated && !yield(key, err) {
				return
			}
		}
	}
}

// SortedPairs is Pairs in the byte order of the keys; see SortedKeys for its cost.
func (b *Bucket) SortedPairs(ctx context.Context, prefix string) iter.Seq2[kv.Pair, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[kv.Pair, error] {
		return b.sortedPairs(ctx, prefix)
	})
}

func (b *Bucket) sortedPairs(ctx context.Context, prefix string) iter.Seq2[kv.Pair, error] {
	return func(yield func(kv.Pair, error) bool) {
		const batchKeys = 1000
		var batch []string
		for key, err := range b.SortedKeys(ctx, prefix) {
			if err != nil {
				if b.yieldPairs(ctx, batch, yield) {
					yield(kv.Pair{}, err)
				}
				return
			}
			batch = append(batch, key)
			if len(batch) == batchKeys {
				if !b.yieldPairs(ctx, batch, yield) {
					return
				}
				batch = batch[:0]
			}
		}
		b.yieldPairs(ctx, batch, yield)
	}
}

// sorted sorts a listing. It repeats the listing for each part of the keys that fits into room
// bytes.
func sorted(list func() iter.Seq2[string, error], room int) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for from, more := "", true; more; { // from: the smallest key not yielded yet
			s := smallestKeys{room: room}
			for key, err := range list() {
				if err != nil {
					yield("", err)
					return
				}
				if key >= from {
					s.add(key)
				}
			}
			s.cut()
			for _, key := range s.keys {
				if !yield(key, nil) {
					return
				}
			}
			from, more = s.next, s.left
		}
	}
}

// smallestKeys keeps the smallest keys that fit into room bytes.
type smallestKeys struct {
	room  int
	keys  []string
	bytes int
	left  bool   // larger keys were dropped
	next  string // the smallest key dropped
}

// keyHeader is the memory that a key uses besides its bytes.
const keyHeader = 16

func (s *smallestKeys) add(key string) {
	if s.bytes > 2*s.room {
		s.cut()
	}
	if s.left && key >= s.next {
		return
	}
	s.keys = append(s.keys, strings.Clone(key)) // a copy, which does not retain the whole page
	s.bytes += len(key) + keyHeader
}

// cut sorts the keys and drops those that do not fit, but always keeps one.
func (s *smallestKeys) cut() {
	slices.Sort(s.keys)
	s.bytes = 0
	for i, key := range s.keys {
		s.bytes += len(key) + keyHeader
		if s.bytes > s.room && i > 0 {
			s.left, s.next = true, key
			clear(s.keys[i:])
			s.keys = s.keys[:i]
			s.bytes -= len(key) + keyHeader
			return
		}
	}
}
