package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// AppendPairKey appends the disk key of a pair.
func AppendPairKey[Key string | []byte](dst []byte, keyspace sharding.Shard, bucket, hash uint64, key Key) []byte {
	dst = binary.BigEndian.AppendUint64(AppendPrefix(dst, keyspace, bucket), hash)
	return append(dst, key...)
}

// PairKey returns the disk key of a pair.
func PairKey(keyspace sharding.Shard, bucket uint64, key []byte) []byte {
	return AppendPairKey(make([]byte, 0, PairBytes+len(key)), keyspace, bucket, sharding.Hash(bucket, key), key)
}

// BucketOf returns the bucket of a disk key, which is 0 unless the row is a pair.
func BucketOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[ShardBytes:]) }

// HashOf returns the hash in the disk key of a pair.
func HashOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[BucketBytes:]) }

// IsPairDeletion reports whether a row of a batch deletes a pair.
func IsPairDeletion(key, value []byte) bool {
	return value == nil && BucketOf(key) != 0
}

// Pair is a stored pair; the zero value stands for a missing key.
type Pair struct {
	Value     []byte
	Version   uint64 // follows from the index of the entry that wrote it; never 0
	End       uint64 // the shard's time from which on the pair has expired; 0 means never
	Type      kv.Type
	Remainder uint16 // the remainder of the deadline from which End was computed, or 0
	Gone      uint64 // for a missing key, if fsm.Read.Gone is set: an index after which no entry has removed it; 0 if unknown
}

// Stamp returns the pair's version and type as one number.
func (p *Pair) Stamp() uint64 { return codec.Stamp(p.Version, p.Type) }

// StoredExpiry returns the pair's expiry as its row has it.
func StoredExpiry(p *Pair) uint64 { return codec.JoinRemainder(p.End, p.Remainder) }

// Found reports whether the pair exists.
func (p *Pair) Found() bool { return p.Version != 0 }

// ExpiredBy reports whether the pair has expired at the given time.
func ExpiredBy(p *Pair, now uint64) bool { return p.End != 0 && p.End <= now }

// SeenAt returns the pair as readers see it at the given time of the shard.
func SeenAt(p Pair, now uint64) Pair {
	if ExpiredBy(&p, now) {
		return Pair{}
	}
	return p
}

const (
	// ExpiryMark is set in the stamp of a pair if an expiry follows.
	ExpiryMark = 1 << 63
	// ExpiryBytes is the size of an expiry.
	ExpiryBytes = 8
)

// HeadBytes returns the size of what precedes a pair's value.
func HeadBytes(expiry uint64) int {
	if expiry == 0 {
		return VersionBytes
	}
	return VersionBytes + ExpiryBytes
}

// PutHead writes what precedes a pair's value.
func PutHead(dst []byte, stamp, expiry uint64) {
	if expiry != 0 {
		binary.BigEndian.PutUint64(dst[VersionBytes:], expiry)
		stamp |= ExpiryMark
	}
	binary.BigEndian.PutUint64(dst, stamp)
}

// SplitPair decodes the disk value of a pair.
func SplitPair(row []byte) (p Pair, err error) {
	err = SplitPairInto(&p, row)
	return p, err
}

// SplitPairInto is SplitPair without a copy of the result. p must be zero, and stays so after an error.
func SplitPairInto(p *Pair, row []byte) error {
	if len(row) < VersionBytes {
		return fmt.Errorf("a pair of %d bytes on disk, want at least %d", len(row), VersionBytes)
	}
	version, kind := codec.SplitStamp(binary.BigEndian.Uint64(row))
	value := row[VersionBytes:]
	if version&ExpiryMark != 0 {
		if len(value) < ExpiryBytes {
			return fmt.Errorf("a pair of %d bytes on disk, want at least %d because it has an expiry", len(row), VersionBytes+ExpiryBytes)
		}
		p.End, p.Remainder = codec.SplitRemainder(binary.BigEndian.Uint64(value))
		value = value[ExpiryBytes:]
	}
	p.Version, p.Type = version&^ExpiryMark, kind
	p.Value = value[:len(value):len(value)]
	return nil
}
