package layout

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Position tells how far a machine has applied its log.
type Position struct {
	Index, Term uint64 // index and term of the newest entry applied
	LeadTerm    uint64 // term of the newest lead entry applied
}

// AppendPosition encodes a position: index u64 · term u64 · lead term u64.
func AppendPosition(dst []byte, p Position) []byte {
	dst = binary.BigEndian.AppendUint64(dst, p.Index)
	dst = binary.BigEndian.AppendUint64(dst, p.Term)
	return binary.BigEndian.AppendUint64(dst, p.LeadTerm)
}

// A record's format is RecordFormat plus the parts that it has, so a program that lacks one refuses the store.
const (
	RecordFormat = 1

	withHeads = 1 // only while an entry is written in steps
	withGaps  = 2 // from the shard's first gap on
)

// IsUnfinished reports whether an encoded record has heads that its last entry has yet to write.
func IsUnfinished(record []byte) bool {
	return len(record) > 0 && (record[0]-RecordFormat)&withHeads != 0
}

// Record is a machine's state other than its rows. It is written with every batch:
//
//	format u8 = 1 to 4 · index u64 · term u64 · lead term u64 · time u64 · owns u8 · first u16 · last u16 ·
//	last bucket id u64 · last client id u64 · in formats 3 and 4, gaps u64 · in formats 2 and 4, heads (see EncodeHeads)
type Record struct {
	Position
	Time       uint64         // the shard's time in ms: the latest of its entries' times
	Gaps       uint64         // how much of that time has passed in gaps between entries
	Owns       bool           // a lead entry has fixed owned (data shards)
	Owned      sharding.Range // slots of the shard
	LastBucket uint64         // the newest bucket id that was assigned (catalogue)
	LastClient uint64         // the newest client id that was assigned (catalogue)
	Unfinished string         // the heads that the last entry has yet to write; see fsm/batch_rewrite.go
}

// RunningTime returns the time by which sessions and receipts age. It leaves out the gaps, which a wall clock may have
// measured, and during which clients may have stood still with their requests.
func (r *Record) RunningTime() uint64 { return r.Time - r.Gaps }

// Lag returns how far the clock of a bucket's expiries is behind the shard's time.
func (r *Record) Lag(bucket uint64) uint64 {
	if bucket == kv.ReceiptsBucket {
		return r.Gaps
	}
	return 0
}

// Slots returns the slots that the shard owns. Until the first lead entry, it may be any.
func (r *Record) Slots() sharding.Range {
	if !r.Owns {
		return AllSlots
	}
	return r.Owned
}

// Append encodes the record.
func (r *Record) Append(dst []byte) []byte {
	format := byte(RecordFormat)
	if r.Gaps > 0 {
		format += withGaps
	}
	if r.Unfinished != "" {
		format += withHeads
	}

	dst = append(dst, format)
	dst = AppendPosition(dst, r.Position)
	dst = binary.BigEndian.AppendUint64(dst, r.Time)
	dst = codec.AppendBool(dst, r.Owns)
	dst = binary.BigEndian.AppendUint16(dst, r.Owned.First)
	dst = binary.BigEndian.AppendUint16(dst, r.Owned.Last)
	dst = binary.BigEndian.AppendUint64(dst, r.LastBucket)
	dst = binary.BigEndian.AppendUint64(dst, r.LastClient)
	if r.Gaps > 0 {
		dst = binary.BigEndian.AppendUint64(dst, r.Gaps)
	}
	return append(dst, r.Unfinished...)
}

// DecodeRecord reads what Record.Append has encoded.
func DecodeRecord(b []byte) (Record, error) {
	d := codec.NewDecoder(b)
	parts := d.U8() - RecordFormat
	if parts > withHeads+withGaps {
		d.Fail("record format %d, want %d to %d", parts+RecordFormat, RecordFormat, RecordFormat+withHeads+withGaps)
	}

	r := Record{
		Index: d.U64(), Term: d.U64(), LeadTerm: d.U64(),
		Time:       d.U64(),
		Owns:       d.Bool(),
		Owned:      sharding.Range{First: d.U16(), Last: d.U16()},
		LastBucket: d.U64(),
		LastClient: d.U64(),
	}
	if parts&withGaps != 0 {
		r.Gaps = d.U64()
		if r.Gaps == 0 || r.Gaps > r.Time {
			d.Fail("gaps of %d ms, want 1 to the shard's time of %d", r.Gaps, r.Time)
		}
	}

	if parts&withHeads != 0 && d.Err() == nil {
		r.Unfinished = string(d.Rest())
		list := codec.NewDecoder([]byte(r.Unfinished))
		for more := true; more; more = list.Left() > 0 {
			DecodeHead(list)
		}
		if err := list.Err(); err != nil {
			return Record{}, fmt.Errorf("the heads of an unfinished entry: %w", err)
		}
	}
	return r, d.Finish()
}

// EncodeHeads encodes new heads for a record, in the order of their keys:
//
//	n × (disk key without the keyspace string · head string)
func EncodeHeads(heads map[string][]byte) string {
	if len(heads) == 0 {
		return ""
	}
	var b []byte
	for _, at := range slices.Sorted(maps.Keys(heads)) {
		b = codec.AppendBytes(codec.AppendString(b, at[ShardBytes:]), heads[at])
	}
	return string(b)
}

// DecodeHead reads the next head of a record's list.
func DecodeHead(list *codec.Decoder) (key, head []byte) {
	key, head = list.Bytes(), list.Bytes()
	if p, err := SplitPair(head); err != nil || len(p.Value) > 0 || len(key) < PairBytes-ShardBytes || binary.BigEndian.Uint64(key) == 0 {
		list.Fail("the head %.32x for the key %.32x, want those of a pair", head, key)
	}
	return key, head
}
