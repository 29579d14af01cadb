package client

import (
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
)

var keySeed = maphash.MakeSeed()

// distinct returns keys without repetitions, and the index there of each key. places is nil if no key is repeated.
// Every read calls it, so it uses a table on the stack instead of a map, and then allocates nothing.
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

// readDistinct reads each key once, and returns an element for each of keys. The limits apply to all keys.
func readDistinct[T any](limits kv.Limits, keys []string, read func(unique []string) ([]T, error)) ([]T, error) {
	if len(keys) > limits.BatchKeys {
		return nil, limits.CheckKeys(keys)
	}
	unique, places := distinct(keys)
	if places == nil {
		return read(keys)
	}
	if err := limits.CheckKeys(keys); err != nil {
		return nil, err
	}
	found, err := read(unique)
	if err != nil {
		return nil, err
	}
	return resend.Pick(found, places), nil
}
