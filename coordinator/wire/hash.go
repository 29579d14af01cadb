package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/sharding"
)

// AppendShardRequest appends a request for the hash of a shard's state, or to split the shard:
//
//	version u8 · shard u32
func AppendShardRequest(dst []byte, s sharding.Shard) []byte {
	return binary.BigEndian.AppendUint32(append(dst, Version), uint32(s))
}

// DecodeShardRequest reads what AppendShardRequest wrote.
func DecodeShardRequest(b []byte) (sharding.Shard, error) {
	d := NewDecoder(b)
	s := sharding.Shard(d.U32())
	return s, d.Finish()
}

// A HashAnswer identifies the state of a replica. Replicas of a shard that have applied the same
// entries have the same hash.
//
//	version u8 · index u64 · term u64 · hash u64 · rows u64
type HashAnswer struct {
	Index, Term uint64 // position of the last applied entry
	Hash        uint64
	Rows        uint64 // number of hashed rows
}

// DecodeHashAnswer reads a hash answer.
func DecodeHashAnswer(b []byte) (HashAnswer, error) {
	d := NewDecoder(b)
	a := HashAnswer{Index: d.U64(), Term: d.U64(), Hash: d.U64(), Rows: d.U64()}
	return a, d.Finish()
}

// Append appends the answer's encoding.
func (a HashAnswer) Append(dst []byte) []byte {
	dst = append(dst, Version)
	for _, v := range []uint64{a.Index, a.Term, a.Hash, a.Rows} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}
