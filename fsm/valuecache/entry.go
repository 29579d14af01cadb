package valuecache

import (
	"encoding/binary"
	"hash/maphash"
	"math"
)

// entry starts with a cached pair, in the machine's native byte order:
//
//	size ÷ alignment u16 · key's length u16 · row's length u32 · bucket u64 · key · row · padding
type entry []byte

const (
	headerBytes = 16
	alignment   = 8
	// deadRow is the row length of an entry that the index no longer refers to.
	deadRow = math.MaxUint32
	// maxKeyBytes is the longest key that a header can describe.
	maxKeyBytes = math.MaxUint16
)

// entrySize returns the size of an entry whose key and row have this many bytes.
func entrySize(bytes int) int { return (headerBytes + bytes + alignment - 1) &^ (alignment - 1) }

func (e entry) size() int      { return int(binary.NativeEndian.Uint16(e)) * alignment }
func (e entry) keyEnd() int    { return headerBytes + int(binary.NativeEndian.Uint16(e[2:])) }
func (e entry) dead() bool     { return binary.NativeEndian.Uint32(e[4:]) == deadRow }
func (e entry) kill()          { binary.NativeEndian.PutUint32(e[4:], deadRow) }
func (e entry) bucket() uint64 { return binary.NativeEndian.Uint64(e[8:]) }
func (e entry) key() []byte    { return e[headerBytes:e.keyEnd()] }

func (e entry) row() []byte {
	start := e.keyEnd()
	end := start + int(binary.NativeEndian.Uint32(e[4:]))
	return e[start:end:end]
}

// fill writes a new entry of the given size.
func (e entry) fill(size int, item *Item) {
	binary.NativeEndian.PutUint16(e, uint16(size/alignment))
	binary.NativeEndian.PutUint16(e[2:], uint16(len(item.Key)))
	binary.NativeEndian.PutUint64(e[8:], item.Bucket)
	copy(e[headerBytes:], item.Key)
	e.setRow(item.Row)
}

// setRow replaces the row. The entry must be large enough.
func (e entry) setRow(row []byte) {
	binary.NativeEndian.PutUint32(e[4:], uint32(len(row)))
	copy(e[e.keyEnd():], row)
}

// seed is random, so that nobody can choose keys that collide.
var seed = maphash.MakeSeed()

// hashMask lets tests provoke collisions.
var hashMask = ^uint64(0)

func hashBytes(bucket uint64, key []byte) uint64 { return withBucket(maphash.Bytes(seed, key), bucket) }

func hashString(bucket uint64, key string) uint64 {
	return withBucket(maphash.String(seed, key), bucket)
}

// withBucket spreads the same key of different buckets over the index, by Fibonacci hashing.
func withBucket(hash, bucket uint64) uint64 { return (hash + bucket*0x9e3779b97f4a7c15) & hashMask }
