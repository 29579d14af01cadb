package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Listings of ordered buckets.

// hasIndex reports whether the iterator's state has the complete index of the bucket for an area.
func (d *Data) hasIndex(it *pebble.Iterator, a *layout.Area, bucket uint64) (bool, error) {
	mark := pebblerow.Span(markKey(d.shard, bucket))
	it.SetBounds(mark.LowerBound, mark.UpperBound)
	if !it.First() {
		return false, it.Error()
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return false, err
	}
	m, err := decodeMark(value)
	return m.covers(a), err
}

// eachIndexed visits the keys of the index that are in the listing's range, in order, until visit returns false.
func (s *search) eachIndexed(it *pebble.Iterator, shard sharding.Shard, visit func(key []byte, hash, expiry uint64) bool) error {
	rowOf := func(key string) []byte { return append(indexPrefix(shard, s.Bucket), key...) }
	start, end := rowOf(max(s.Prefix, s.From)), layout.Successor(rowOf(s.Prefix))
	if to := rowOf(s.To); s.To != "" && bytes.Compare(to, end) < 0 {
		end = to
	}
	if bytes.Compare(start, end) >= 0 {
		return nil
	}
	it.SetBounds(start, end)
	for it.First(); it.Valid(); it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		key, expiry := it.Key()[indexBytes:], uint64(0)
		if len(value) == layout.ExpiryBytes {
			expiry, _ = codec.SplitRemainder(binary.BigEndian.Uint64(value))
		}
		if !visit(key, sharding.Hash(s.Bucket, key), expiry) {
			break
		}
	}
	return it.Error()
}

// inSpan reports whether a hash is among those that the listing selects.
func (s *search) inSpan(hash uint64) bool {
	return hash >= s.Cursor && (s.Until == 0 || hash < s.Until)
}

// byKey fills a sorted page from the index.
func (s *search) byKey(it *pebble.Iterator, shard sharding.Shard) error {
	s.found.Sorted = true
	return s.eachIndexed(it, shard, func(key []byte, hash, expiry uint64) bool {
		selected := s.inSpan(hash) && s.alive(expiry)
		if s.examinedEnough() || selected && !s.Count && !s.fits(len(s.found.Keys), s.bytes+len(key)) {
			s.found.NextKey = string(key)
			return false
		}
		s.rows++
		s.read += len(key)
		if selected {
			s.add(key, expiry)
		}
		return true
	})
}

// fits reports whether a sorted page of n keys can take another one, with which it has the given size.
func (s *search) fits(n, bytes int) bool { return n == 0 || n < s.MaxKeys && bytes <= s.MaxBytes }

// indexedPages limits the index rows, in pages, that a listing by hash examines. It has to examine all matches
// for each page, and has wasted that time if there are too many.
const indexedPages = 4

// byHashIndexed fills a page in the order of hashes from the index. It returns false, and leaves the page
// empty, if too many keys have the prefix.
func (s *search) byHashIndexed(it *pebble.Iterator, shard sharding.Shard) (done bool, err error) {
	type match struct {
		hash, expiry uint64
		key          []byte
	}
	var matches []match
	rows, size := 0, 0
	done = true
	err = s.eachIndexed(it, shard, func(key []byte, hash, expiry uint64) bool {
		rows, size = rows+1, size+len(key)
		done = rows <= indexedPages*s.MaxKeys && size <= s.MaxBytes
		if done && hash >= s.Cursor {
			matches = append(matches, match{hash, expiry, slices.Clone(key)})
		}
		return done
	})
	if err != nil || !done {
		return false, err
	}
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Compare(a.hash, b.hash) })
	for _, m := range matches {
		if full, err := s.look(m.hash, m.key, len(m.key), m.expiry); full || err != nil {
			s.found.Next = m.hash
			return true, err
		}
	}
	return true, nil
}

// byKeyUnindexed fills a sorted page without the index. It examines as many pairs as a listing by hash would,
// and keeps the smallest keys. The page then covers only the hashes of these pairs.
func (s *search) byKeyUnindexed(it *pebble.Iterator, a *layout.Area, expiries bool) error {
	s.found.Sorted = true
	err := s.eachPair(it, a, expiries, func(hash uint64, key []byte, size int, expiry uint64) (bool, error) {
		if !s.inSpan(hash) || hash != s.hash && s.examinedEnough() {
			return true, nil
		}
		s.hash = hash
		s.rows++
		s.read += size
		if s.alive(expiry) && s.inRange(key) && (s.found.NextKey == "" || string(key) < s.found.NextKey) {
			s.add(key, expiry)
		}
		if len(s.found.Keys) > 2*s.MaxKeys || s.bytes > 2*s.MaxBytes {
			s.keepSmallest()
		}
		return false, nil
	})
	s.keepSmallest()
	return err
}

func (s *search) inRange(key []byte) bool {
	return s.hasPrefix(key) && string(key) >= s.From && (s.To == "" || string(key) < s.To)
}

// keepSmallest sorts the page, and drops the keys that don't fit.
func (s *search) keepSmallest() {
	keys := s.found.Keys
	slices.Sort(keys)
	s.bytes = 0
	for i, key := range keys {
		if !s.fits(i, s.bytes+len(key)) {
			s.found.Keys, s.found.NextKey = keys[:i], key
			return
		}
		s.bytes += len(key)
	}
}

// splitPairKey decodes the disk key of a pair.
func splitPairKey(at []byte) (hash uint64, key []byte, err error) {
	if len(at) < layout.PairBytes {
		return 0, nil, fmt.Errorf("a pair's key of %d bytes on disk, want at least %d", len(at), layout.PairBytes)
	}
	return layout.HashOf(at), at[layout.PairBytes:], nil
}
