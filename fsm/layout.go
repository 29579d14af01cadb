package fsm

import (
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	shardBytes   = 4
	bucketBytes  = shardBytes + 8       // shard and bucket: what precedes a pair's hash or a row's tag
	rowBytes     = pebblerow.NameOffset // what precedes a row's name
	pairBytes    = bucketBytes + 8      // what precedes a pair's key
	versionBytes = 8                    // what precedes a pair's expiry or value
)

// tagRecord is the tag of every machine's record, in its bucket 0. With a name, it is that of a row that is only
// for this store (see localKey). Package catalogue defines the other tags of shard 0.
const tagRecord byte = 0

// Tags of a data shard's rows, other than the record. Expiries are in its keyspace, like its pairs;
// the rows with smaller tags are its own.
const (
	tagFence   byte = 4
	tagSpilled byte = 5
	tagOrder   byte = 6
	tagChild   byte = 7
	tagSession byte = 8
	tagPiece   byte = 9
	tagDropped byte = 10
	tagExpiry  byte = 11
)

// Names of rows that are only for this store. No stream or hash has them.
const (
	localKeyspace = "\x01"
	localMark     = "\x02" // and a bucket: see index.go
)

// localKey returns the disk key of a row that is only for this store.
func localKey(shard sharding.Shard, name string) []byte { return pebblerow.Key(shard, tagRecord, name) }

// appendPairKey appends the disk key of a pair.
func appendPairKey(dst []byte, keyspace sharding.Shard, bucket, hash uint64, key string) []byte {
	dst = pebblerow.AppendPrefix(dst, keyspace, bucket)
	dst = binary.BigEndian.AppendUint64(dst, hash)
	return append(dst, key...)
}

// pairKeys builds the disk keys of pairs in a keyspace, in a buffer that each call overwrites.
type pairKeys struct {
	keyspace sharding.Shard
	buffer   []byte
}

func (k *pairKeys) of(item valuecache.Item) []byte {
	k.buffer = append(appendPairKey(k.buffer[:0], k.keyspace, item.Bucket, sharding.Hash(item.Bucket, item.Key), ""), item.Key...)
	return k.buffer
}

// putPairKey is appendPairKey for a buffer of exactly the right length.
func putPairKey(dst []byte, keyspace sharding.Shard, bucket, hash uint64, key []byte) {
	binary.BigEndian.PutUint32(dst, uint32(keyspace))
	binary.BigEndian.PutUint64(dst[4:], bucket)
	binary.BigEndian.PutUint64(dst[bucketBytes:], hash)
	copy(dst[pairBytes:], key)
}

// Pair is a stored pair; the zero value stands for a missing key.
type Pair struct {
	Value     []byte
	Version   uint64 // follows from the index of the entry that wrote it; never 0
	End       uint64 // the shard's time from which on the pair has expired; 0 means never
	Type      kv.Type
	Remainder uint16 // of the deadline from which End was computed, or 0
	Gone      uint64 // for a missing key, if Read.Gone is set: an index after which no entry has removed it; 0 if unknown
}

// Stamp returns the pair's version and type as one number.
func (p *Pair) Stamp() uint64 { return kv.Stamp(p.Version, p.Type) }

// storedExpiry returns the pair's expiry as its row has it.
func (p *Pair) storedExpiry() uint64 { return kv.JoinRemainder(p.End, p.Remainder) }

// Found reports whether the pair exists.
func (p *Pair) Found() bool { return p.Version != 0 }

// expiredBy reports whether the pair has expired at the given time.
func (p *Pair) expiredBy(now uint64) bool { return p.End != 0 && p.End <= now }

// seenAt returns the pair as readers see it at the given time of the shard.
func (p Pair) seenAt(now uint64) Pair {
	if p.expiredBy(now) {
		return Pair{}
	}
	return p
}

const (
	// expiryMark is set in the stamp of a pair if an expiry follows.
	expiryMark  = 1 << 63
	expiryBytes = 8 // size of an expiry
)

// pairRowBytes returns the size of what precedes a pair's value.
func pairRowBytes(expiry uint64) int {
	if expiry == 0 {
		return versionBytes
	}
	return versionBytes + expiryBytes
}

// putPairHead writes what precedes a pair's value.
func putPairHead(dst []byte, stamp, expiry uint64) {
	if expiry != 0 {
		binary.BigEndian.PutUint64(dst[versionBytes:], expiry)
		stamp |= expiryMark
	}
	binary.BigEndian.PutUint64(dst, stamp)
}

// splitPair decodes the disk value of a pair.
func splitPair(row []byte) (p Pair, err error) {
	if len(row) < versionBytes {
		return Pair{}, fmt.Errorf("a pair of %d bytes on disk, want at least %d", len(row), versionBytes)
	}
	p.Version, p.Type = kv.SplitStamp(binary.BigEndian.Uint64(row))
	value := row[versionBytes:]
	if p.Version&expiryMark != 0 {
		if len(value) < expiryBytes {
			return Pair{}, fmt.Errorf("a pair of %d bytes on disk, want at least %d because it has an expiry", len(row), versionBytes+expiryBytes)
		}
		p.Version &^= expiryMark
		p.End, p.Remainder = kv.SplitRemainder(binary.BigEndian.Uint64(value))
		value = value[expiryBytes:]
	}
	p.Value = value[:len(value):len(value)]
	return p, nil
}

// The formats of a record. It has the second one only while an entry is written in steps, so that a program that
// cannot finish the entry refuses the store.
const (
	recordFormat           = 1
	unfinishedRecordFormat = 2
)

// record is a machine's state other than its rows. It is written with every batch:
//
//	format u8 = 1 or 2 · index u64 · term u64 · lead term u64 · time u64 · owns u8 · first u16 · last u16 ·
//	last bucket id u64 · last client id u64 · in format 2, heads (see encodeHeads)
type record struct {
	Position
	time       uint64         // the shard's time in ms: the latest of its entries' times
	owns       bool           // a lead entry has fixed owned (data shards)
	owned      sharding.Range // slots of the shard
	lastBucket uint64         // the newest bucket id that was assigned (catalogue)
	lastClient uint64         // the newest client id that was assigned (catalogue)
	unfinished string         // the heads that the last entry has yet to write; see rewrite.go
}

// slots returns the slots that the shard owns. Until the first lead entry, it may be any.
func (r *record) slots() sharding.Range {
	if !r.owns {
		return allSlots
	}
	return r.owned
}

func (r *record) append(dst []byte) []byte {
	format := byte(recordFormat)
	if r.unfinished != "" {
		format = unfinishedRecordFormat
	}
	dst = append(dst, format)
	dst = binary.BigEndian.AppendUint64(dst, r.Index)
	dst = binary.BigEndian.AppendUint64(dst, r.Term)
	dst = binary.BigEndian.AppendUint64(dst, r.LeadTerm)
	dst = binary.BigEndian.AppendUint64(dst, r.time)
	dst = kv.AppendBool(dst, r.owns)
	dst = binary.BigEndian.AppendUint16(dst, r.owned.First)
	dst = binary.BigEndian.AppendUint16(dst, r.owned.Last)
	dst = binary.BigEndian.AppendUint64(dst, r.lastBucket)
	dst = binary.BigEndian.AppendUint64(dst, r.lastClient)
	return append(dst, r.unfinished...)
}

func decodeRecord(b []byte) (record, error) {
	d := kv.NewDecoder(b)
	format := d.U8()
	if format != recordFormat && format != unfinishedRecordFormat {
		d.Fail("record format %d, want %d or %d", format, recordFormat, unfinishedRecordFormat)
	}
	r := record{
		Position:   Position{Index: d.U64(), Term: d.U64(), LeadTerm: d.U64()},
		time:       d.U64(),
		owns:       d.Bool(),
		owned:      sharding.Range{First: d.U16(), Last: d.U16()},
		lastBucket: d.U64(),
		lastClient: d.U64(),
	}
	if format == unfinishedRecordFormat && d.Err() == nil {
		r.unfinished = string(d.Rest())
		list := kv.NewDecoder([]byte(r.unfinished))
		for more := true; more; more = list.Left() > 0 {
			decodeHead(list)
		}
		if err := list.Err(); err != nil {
			return record{}, fmt.Errorf("the heads of an unfinished entry: %w", err)
		}
	}
	return r, d.Finish()
}

// checkRow returns an error if a row is too short: the key (without its shard) and the value must
// have room for the fixed parts of their kind.
func checkRow(key, value []byte) error {
	const minKey = bucketBytes + 1 - shardBytes // a bucket and a tag
	if len(key) < minKey {
		return fmt.Errorf("key %x has %d bytes, want at least %d", key, len(key), minKey)
	}
	if binary.BigEndian.Uint64(key) == 0 {
		return nil
	}
	if minKey := pairBytes - shardBytes; len(key) < minKey {
		return fmt.Errorf("key %.32x of a pair has %d bytes, want at least %d", key, len(key), minKey)
	}
	_, err := splitPair(value)
	return err
}
