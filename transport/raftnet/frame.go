package raftnet

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
)

// A frame is one message of the transport. It names the source and destination servers, followed by
// records of any groups.
//
//	frame:  version(1) len(1) source len(1) destination record*
//	record: kind(1) flags(1) shard(4) sequence(8) [held] length(4) body
//
// Numbers are big endian, except for held, a varint of microseconds.
const frameVersion = 1

// recordHead is the maximum size of a record without its body.
const recordHead = 1 + 1 + 4 + 8 + binary.MaxVarintLen32 + 4

const (
	// flagLazy marks a request that is not urgent; its answer is not urgent either.
	flagLazy byte = 1 << 0
	// flagTimed marks an answer that says how long its request was held. Only a node that sends beats gets one.
	flagTimed byte = 1 << 1
)

// record is one message of a group. The caller chooses seq, and the answer repeats it. body is only
// set on records that were read.
type record struct {
	kind  kind
	lazy  bool
	timed bool
	shard uint32
	seq   uint64
	held  time.Duration
	body  []byte
}

func appendFrameHeader(dst []byte, source, destination raft.ServerAddress) []byte {
	dst = codec.AppendString(append(dst, frameVersion), string(source)) // a length below 128 is one byte
	return codec.AppendString(dst, string(destination))
}

// readFrameHeader returns the two addresses and a reader of the records.
func readFrameHeader(frame []byte) (source, destination []byte, records *codec.Decoder, err error) {
	r := codec.NewVersioned(frame, "frame", frameVersion)
	source, destination = slice(r), slice(r)
	if n := max(len(source), len(destination)); n > maxAddress {
		r.Fail("address too long: got %d bytes, want at most %d", n, maxAddress)
	}
	if r.Err() != nil {
		return nil, nil, nil, fmt.Errorf("frame header: %w", r.Err())
	}
	return source, destination, r, nil
}

// appendRecord appends rec with msg encoded as its body. The length has a fixed size, so that a
// message of a MiB can be encoded in place.
func appendRecord(dst []byte, rec record, msg any) []byte {
	dst = append(dst, byte(rec.kind), flagIf(rec.lazy, flagLazy)|flagIf(rec.timed, flagTimed))
	dst = binary.BigEndian.AppendUint32(dst, rec.shard)
	dst = binary.BigEndian.AppendUint64(dst, rec.seq)
	if rec.timed {
		dst = appendDuration(dst, rec.held)
	}
	dst = append(dst, 0, 0, 0, 0)
	start := len(dst)
	dst = appendMessage(dst, msg)
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst
}

// readRecord reads the next record. The caller stops when the reader is empty.
func readRecord(r *codec.Decoder) (record, error) {
	k, f := kind(r.U8()), flags(r, flagLazy|flagTimed)
	rec := record{kind: k, lazy: f&flagLazy != 0, timed: f&flagTimed != 0, shard: r.U32(), seq: r.U64()}
	if rec.timed {
		rec.held = duration(r)
	}
	rec.body = r.Take32()
	if r.Err() != nil {
		return record{}, fmt.Errorf("record: %w", r.Err())
	}
	return rec, nil
}
