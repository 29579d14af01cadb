package pebblerow

import (
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/sharding"
)

// NameOffset is where the name begins in the key of a machine's own row: after the shard, bucket 0 and the tag.
const NameOffset = 4 + 8 + 1

// AppendPrefix appends the prefix of the disk keys of a bucket's pairs.
func AppendPrefix(dst []byte, shard sharding.Shard, bucket uint64) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(shard))
	return binary.BigEndian.AppendUint64(dst, bucket)
}

// Key returns the disk key of a machine's own row.
func Key(shard sharding.Shard, tag byte, name string) []byte {
	key := make([]byte, 0, NameOffset+len(name))
	key = AppendPrefix(key, shard, 0)
	key = append(key, tag)
	return append(key, name...)
}

// NumberedKey returns the disk key of a machine's own row that is named by numbers. With fewer
// numbers, it returns the common prefix of such keys.
func NumberedKey(shard sharding.Shard, tag byte, numbers ...uint64) []byte {
	key := make([]byte, 0, NameOffset+8*len(numbers))
	key = AppendPrefix(key, shard, 0)
	key = append(key, tag)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// Successor returns the smallest key after all keys that begin with prefix. A prefix of only 0xff
// bytes would have none, but no shard has that number.
func Successor(prefix []byte) []byte {
	next := slices.Clone(prefix)
	for i := len(next) - 1; i >= 0; i-- {
		next[i]++
		if next[i] != 0 {
			return next[:i+1]
		}
	}
	return nil
}

// Span returns iterator bounds for all keys that begin with prefix.
func Span(prefix []byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: prefix, UpperBound: Successor(prefix)}
}

// After returns the smallest key that is greater than key.
func After(key []byte) []byte { return append(slices.Clip(key), 0) }
