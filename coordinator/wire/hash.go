package wire

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/internal/codec"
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
	return s, finishWithExtensions(d)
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
	a := readHashAnswer(d)
	return a, finishWithExtensions(d)
}

func readHashAnswer(d *codec.Decoder) HashAnswer {
	return HashAnswer{Index: d.U64(), Term: d.U64(), Hash: d.U64(), Rows: d.U64()}
}

// Append appends the answer's encoding.
func (a HashAnswer) Append(dst []byte) []byte {
	dst = append(dst, Version)
	for _, v := range []uint64{a.Index, a.Term, a.Hash, a.Rows} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}

// A HashAtRequest asks for the hash of a replica's state at a log index.
//
//	version u8 · shard u32 · index u64 · timeout in ms u32
type HashAtRequest struct {
	Shard   sharding.Shard
	Index   uint64
	Timeout time.Duration // how long the replica may take to reach the index
}

// DecodeHashAtRequest reads what Append wrote.
func DecodeHashAtRequest(b []byte) (HashAtRequest, error) {
	d := NewDecoder(b)
	r := HashAtRequest{Shard: sharding.Shard(d.U32()), Index: d.U64(), Timeout: time.Duration(d.U32()) * time.Millisecond}
	return r, finishWithExtensions(d)
}

// Append appends the request's encoding.
func (r HashAtRequest) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendShardRequest(dst, r.Shard), r.Index)
	return binary.BigEndian.AppendUint32(dst, uint32(r.Timeout.Milliseconds()))
}

// A HashAtAnswer answers a HashAtRequest.
//
//	HashAnswer · missed u8
type HashAtAnswer struct {
	HashAnswer
	// Missed means that the replica had passed the index, or did not reach it in time. Only Index is set,
	// to the replica's current one.
	Missed bool
}

// DecodeHashAtAnswer reads what Append wrote.
func DecodeHashAtAnswer(b []byte) (HashAtAnswer, error) {
	d := NewDecoder(b)
	a := HashAtAnswer{HashAnswer: readHashAnswer(d), Missed: d.U8() != 0}
	return a, finishWithExtensions(d)
}

// Append appends the answer's encoding.
func (a HashAtAnswer) Append(dst []byte) []byte {
	return append(a.HashAnswer.Append(dst), flagIf(a.Missed, 1))
}
