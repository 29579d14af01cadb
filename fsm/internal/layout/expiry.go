package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/sharding"
)

// ExpiryRow is a row that stores the expiry of a pair.
type ExpiryRow struct {
	Due, Bucket uint64
	Key         []byte
	Expiry      uint64
}

// ExpiryKeyBytes is the size of what precedes the pair's key in the key of an expiry row.
const ExpiryKeyBytes = NameOffset + 16

// Size returns the bytes of the row.
func (f *ExpiryRow) Size() int { return ExpiryKeyBytes + len(f.Key) + ExpiryBytes }

// DecodeExpiry decodes an expiry row. The result points into key.
func DecodeExpiry(key, row []byte) (ExpiryRow, error) {
	if len(key) < ExpiryKeyBytes || len(row) != 8 {
		return ExpiryRow{}, fmt.Errorf("an expiry row has %d bytes and is named by %d, want 8 and at least %d", len(row), len(key), ExpiryKeyBytes)
	}
	return ExpiryRowOf(key, row, 0), nil
}

// IsExpiry reports whether a disk key is that of an expiry row.
func IsExpiry(key []byte) bool {
	return len(key) >= ExpiryKeyBytes && BucketOf(key) == 0 && key[BucketBytes] == TagExpiry
}

// ExpiryRowOf is DecodeExpiry for a row that this process has built. If the row is nil, the result has the expiry ifDeleted.
func ExpiryRowOf(key, row []byte, ifDeleted uint64) ExpiryRow {
	f := ExpiryRow{
		Due:    binary.BigEndian.Uint64(key[NameOffset:]),
		Bucket: binary.BigEndian.Uint64(key[NameOffset+8:]),
		Key:    key[ExpiryKeyBytes:],
		Expiry: ifDeleted,
	}
	if row != nil {
		f.Expiry = binary.BigEndian.Uint64(row)
	}
	return f
}

// ExpiryKey returns the key of the row that stores the expiry of a pair.
func ExpiryKey(keyspace sharding.Shard, due, bucket uint64, key []byte) []byte {
	return AppendExpiryKey(make([]byte, 0, ExpiryKeyBytes+len(key)), keyspace, due, bucket, key)
}

// AppendExpiryKey appends what ExpiryKey returns.
func AppendExpiryKey(dst []byte, keyspace sharding.Shard, due, bucket uint64, key []byte) []byte {
	dst = append(AppendPrefix(dst, keyspace, 0), TagExpiry)
	dst = binary.BigEndian.AppendUint64(dst, due)
	dst = binary.BigEndian.AppendUint64(dst, bucket)
	return append(dst, key...)
}
