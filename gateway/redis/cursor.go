package redis

import (
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/sharding"
)

// Keys are scanned in the order of their hashes, and a cursor says at which hash to resume. Many clients store cursors
// as floating-point numbers or signed integers, so no cursor exceeds 2^53-1: from markedCursor on, cursors have only
// the top bits of a hash. A scan may therefore resume at a slightly smaller hash, so a page leaves out the keys from there on.
// The 26 bits that remain of a hash within its slot divide billions of keys into pages.
//
// Nodes of earlier versions use whole hashes as cursors. During an update, a client may switch between versions in the
// middle of a scan, so a cursor never exceeds its hash, and all other numbers are whole hashes.
const (
	markedCursor = 1 << 52
	cutBits      = 24 // low bits of the hash that a cursor omits
)

func cursorOf(hash uint64) uint64 {
	cursor := markedCursor | hash>>cutBits
	switch {
	case hash < markedCursor:
		return hash
	case hash < cursor:
		return markedCursor - 1
	}
	return cursor
}

func hashOf(cursor uint64) uint64 {
	if cursor>>(64-cutBits) == markedCursor>>(64-cutBits) {
		return cursor << cutBits // the shift removes the mark
	}
	return cursor
}

// Hashes depend on the bucket's ID, so a cursor would skip keys in a bucket that has been restored or replaced since. Cursors
// therefore have a tag of that ID in their spare bits. Redis has no error for an outdated cursor, and its clients expect none, so
// a scan starts over at a cursor with another tag. SCAN may return a key twice.
//
// One restore in 4,095 gives a bucket the same tag again. With one slot, the tag also takes the slot's bits, and it is one in 67 million.
const (
	tagShift        = 64 - cutBits
	oneSlotTagShift = tagShift - slotBits
	slotBits        = 14
)

// cursorFormat describes the cursors of one handle.
type cursorFormat struct {
	mark  uint64 // the bits of every cursor from shift on; 0 if cursors have no tag
	shift int
	slot  uint64 // the bits of every hash that a cursor omits at the top
}

// cursorsOf returns that format. Nodes of format 20 expect some cursors to have a shorter tag, or none.
func cursorsOf(bucket uint64, m *sharding.Map, version int) cursorFormat {
	f := cursorFormat{shift: tagShift}
	newest := version >= codec.CursorsVersion
	if !newest && !numbering.IsTimed(bucket) && bucketid.Generation(bucket) <= bucketid.FirstGeneration {
		return f
	}
	if newest && bucket&sharding.OneSlot != 0 {
		f.shift, f.slot = oneSlotTagShift, sharding.FirstHash(sharding.SlotOf(sharding.HashString(bucket, "")))
	}

	number, tags := bucketid.Stable(bucket), uint64(markedCursor)>>f.shift-1
	if newest {
		number = numbering.Unique(bucket, m)
	}
	f.mark = markedCursor | (1+number%tags)<<f.shift
	return f
}

func (s *Server) cursors(bucket uint64) cursorFormat {
	return cursorsOf(bucket, s.cfg.Store.Map(), s.cfg.Store.Format())
}

// cursorAt is cursorOf for a scan of a bucket.
func (f cursorFormat) cursorAt(hash uint64) uint64 {
	if hash == 0 || f.mark == 0 {
		return cursorOf(hash)
	}
	return f.mark | (max(hash, f.slot)-f.slot)>>cutBits
}

// hashAt is hashOf for a scan of a bucket.
func (f cursorFormat) hashAt(cursor uint64) uint64 {
	switch {
	case f.mark == 0:
		return hashOf(cursor)
	case cursor>>f.shift == f.mark>>f.shift:
		return f.slot | (cursor^f.mark)<<cutBits
	default:
		return 0
	}
}
