package client

import (
	"bytes"
	"errors"
	"hash/maphash"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/manykv/manykv/kv"
)

// largeValueBytes is the size from which the transfer of a value is worth a search for repeated keys.
const largeValueBytes = 16 << 10

// valueSizes is what the reads of a bucket have shown about its values.
type valueSizes struct {
	known atomic.Bool // a read has succeeded
	large atomic.Bool // a value had largeValueBytes or more
}

func (s *valueSizes) areSmall() bool { return s.known.Load() && !s.large.Load() }

// noteSizes records the result of a read. It writes only what is new, because all callers share s.
func noteSizes[T any](s *valueSizes, found []*T, value func(*T) *[]byte) {
	if !s.large.Load() && slices.ContainsFunc(found, func(e *T) bool { return e != nil && len(*value(e)) >= largeValueBytes }) {
		s.large.Store(true)
	}
	if !s.known.Load() {
		s.known.Store(true)
	}
}

func pairValue(p *kv.Pair) *[]byte { return &p.Value }
func itemValue(i *kv.Item) *[]byte { return &i.Value }

var keySeed = maphash.MakeSeed()

// distinct returns keys without repetitions, and the index there of each key. places is nil if no key is repeated.
// It uses a table on the stack instead of a map, so that it usually allocates nothing.
func distinct(keys []string) (unique []string, places []int) {
	if len(keys) < 2 {
		return keys, nil
	}
	var small [512]int32
	table := small[:] // 1 + an index in unique; at most half full
	if 2*len(keys) > len(table) {
		table = make([]int32, 1<<bits.Len(uint(2*len(keys))))
	}
	mask := uint64(len(table) - 1)
	unique = keys[:0]
	for i, key := range keys {
		slot := maphash.String(keySeed, key) & mask
		for table[slot] != 0 && unique[table[slot]-1] != key {
			slot = (slot + 1) & mask
		}
		switch {
		case table[slot] == 0 && places == nil:
			unique, table[slot] = keys[:i+1], int32(i+1)
			continue
		case table[slot] == 0:
			unique = append(unique, key)
			table[slot] = int32(len(unique))
		case places == nil: // the first repetition: from here on, unique differs from keys
			unique, places = slices.Grow(slices.Clip(unique), len(keys)-i), make([]int, len(keys))
			for before := range i {
				places[before] = before
			}
		}
		places[i] = int(table[slot]) - 1
	}
	return unique, places
}

// readDistinct returns an element for each of keys, and reads a repeated key once unless the bucket's values are small.
// The limits apply to all keys. value returns the field of an element that has its value.
func readDistinct[T any](
	sizes *valueSizes, limits kv.Limits, keys []string, value func(*T) *[]byte, read func(keys []string) ([]*T, error),
) (found []*T, err error) {
	if len(keys) > limits.BatchKeys {
		return nil, limits.CheckKeys(keys)
	}
	if sizes.areSmall() {
		found, err = read(keys)
		if err == nil {
			noteSizes(sizes, found, value)
		}
		if !errors.Is(err, kv.ErrTooLarge) {
			return found, err
		}
	}
	unique, places := distinct(keys)
	if places != nil {
		err = limits.CheckKeys(keys)
	}
	if err != nil { // also if the first attempt was too large without any repeated key
		return nil, err
	}
	if found, err = read(unique); err != nil {
		return nil, err
	}
	noteSizes(sizes, found, value)
	return repeat(found, places, limits.AnswerBytes, value), nil
}

// repeat undoes distinct for the elements that were found. Each repetition is a copy, so that callers can change it. If
// all values together exceed maxBytes, the copies share their bytes.
func repeat[T any](found []*T, places []int, maxBytes int, value func(*T) *[]byte) []*T {
	if places == nil {
		return found
	}
	size := 0
	for _, place := range places {
		if e := found[place]; e != nil {
			size += len(*value(e))
		}
	}
	all, next := make([]*T, len(places)), 0 // the places of first occurrences count up
	for i, place := range places {
		switch e := found[place]; {
		case place == next:
			all[i] = e
			next++
		case e != nil:
			all[i] = new(*e)
			if size <= maxBytes {
				*value(all[i]) = bytes.Clone(*value(e))
			}
		}
	}
	return all
}
