package layout

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// The sizes of the parts of a row.
const (
	ShardBytes   = 4
	BucketBytes  = ShardBytes + 8  // shard and bucket: what precedes a pair's hash or a row's tag
	NameOffset   = BucketBytes + 1 // what precedes the name of a machine's own row
	PairBytes    = BucketBytes + 8 // what precedes a pair's key
	VersionBytes = 8               // what precedes a pair's expiry or value
)

// TagRecord is the tag of every machine's record, in its bucket 0. With a name, it is that of a row that is only
// for this store (see LocalKey). Package catalogue defines the other tags of shard 0.
const TagRecord byte = 0

// Tags of a data shard's rows, other than the record. Expiries are in its keyspace, like its pairs;
// the rows with smaller tags are its own.
const (
	TagFence   byte = 4
	TagSpilled byte = 5
	TagOrder   byte = 6
	TagChild   byte = 7
	TagSession byte = 8
	TagPiece   byte = 9
	TagDropped byte = 10
	TagExpiry  byte = 11
)

// Names of rows that are only for this store. No stream or hash has them.
const (
	LocalKeyspace = "\x01"
	LocalMark     = "\x02" // and a bucket: see fsm/index.go
)

// LocalKey returns the disk key of a row that is only for this store.
func LocalKey(shard sharding.Shard, name string) []byte { return Key(shard, TagRecord, name) }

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

// After returns the smallest key that is greater than key.
func After(key []byte) []byte { return append(slices.Clip(key), 0) }

// ShardPrefix returns the common prefix of all keys of a shard.
func ShardPrefix(shard sharding.Shard) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 0, ShardBytes), uint32(shard))
}

// RecordKey is the record's key without its shard: the smallest key of all.
var RecordKey = string(Key(sharding.Meta, TagRecord, "")[ShardBytes:])

// FirstExpiry is the smallest key, without its keyspace, that an expiry or pair can have.
var FirstExpiry = string(Key(sharding.Meta, TagExpiry, "")[ShardBytes:])

// DecodeNumber returns the number by which a row is named.
func DecodeNumber(name, _ []byte) (uint64, error) {
	if len(name) != 8 {
		return 0, fmt.Errorf("a name of %d bytes, want 8", len(name))
	}
	return binary.BigEndian.Uint64(name), nil
}

// CheckRow returns an error if a row is too short: the key (without its shard) and the value must
// have room for the fixed parts of their kind.
func CheckRow(key, value []byte) error {
	const minKey = BucketBytes + 1 - ShardBytes // a bucket and a tag
	if len(key) < minKey {
		return fmt.Errorf("key %x has %d bytes, want at least %d", key, len(key), minKey)
	}
	if binary.BigEndian.Uint64(key) == 0 {
		return nil
	}
	if minKey := PairBytes - ShardBytes; len(key) < minKey {
		return fmt.Errorf("key %.32x of a pair has %d bytes, want at least %d", key, len(key), minKey)
	}
	_, err := SplitPair(value)
	return err
}
