package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/sharding"
)

// AllSlots is what a shard may own before its first lead entry.
var AllSlots = sharding.Range{Last: sharding.Slots - 1}

// Area is where a shard's pairs and expiries are. It is replaced and never edited.
type Area struct {
	Keyspace sharding.Shard
	Owned    sharding.Range // all slots until the first lead entry
}

// Pairs returns the range of a bucket's pairs in the area.
func (a *Area) Pairs(bucket uint64) (start, end []byte) {
	prefix := AppendPrefix(nil, a.Keyspace, bucket)
	start = binary.BigEndian.AppendUint64(prefix[:len(prefix):len(prefix)], sharding.FirstHash(a.Owned.First))
	if next := a.Owned.Next(); next != 0 {
		return start, binary.BigEndian.AppendUint64(prefix, next)
	}
	return start, Successor(prefix)
}

// Find reports whether a row, whose key is given without its prefix, belongs to the state of the
// area's shard. If a pair does not, next is where the next one that does may be.
func (a *Area) Find(key []byte) (next []byte, owned bool) {
	if len(key) < NameOffset-ShardBytes {
		return nil, true // malformed, as whoever reads it will notice
	}
	const filed = ExpiryKeyBytes - ShardBytes
	bucket := binary.BigEndian.Uint64(key)
	switch {
	case bucket == 0 && key[8] == TagRecord:
		return nil, string(key) == RecordKey
	case bucket == 0 && key[8] == TagExpiry && len(key) >= filed:
		return nil, a.Owns(binary.BigEndian.Uint64(key[filed-8:]), key[filed:])
	case bucket == 0 || len(key) < PairBytes-ShardBytes:
		return nil, true
	}
	switch slot := sharding.SlotOf(binary.BigEndian.Uint64(key[8:])); {
	case a.Owned.Contains(slot):
		return nil, true
	case slot > a.Owned.Last:
		bucket++
		if bucket == 0 { // no bucket follows
			return nil, false
		}
	}
	start, _ := a.Pairs(bucket)
	return start[ShardBytes:], false
}

// Owns reports whether a key of a bucket is in the area.
func (a *Area) Owns(bucket uint64, key []byte) bool {
	return a.Owned.Contains(sharding.SlotOf(sharding.Hash(bucket, key)))
}

// Expiries returns the range of the expiry rows in the area's keyspace that are due at a time or later.
func (a *Area) Expiries(due uint64) (start, end []byte) {
	return NumberedKey(a.Keyspace, TagExpiry, due), Successor(NumberedKey(a.Keyspace, TagExpiry))
}

// Residence is the row that names a shard's keyspace.
type Residence struct {
	Keyspace sharding.Shard
	Left     sharding.Shard // a keyspace with rows that the shard has left behind; 0 if there is none
}

// Append encodes the row.
func (r Residence) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, uint32(r.Keyspace)), uint32(r.Left))
}

// DecodeResidence reads what Residence.Append has encoded.
func DecodeResidence(b []byte) (Residence, error) {
	if len(b) != 8 {
		return Residence{}, fmt.Errorf("the row that names its keyspace has %d bytes, want 8", len(b))
	}
	return Residence{sharding.Shard(binary.BigEndian.Uint32(b)), sharding.Shard(binary.BigEndian.Uint32(b[4:]))}, nil
}
