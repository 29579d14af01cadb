package redis

import (
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/numbering"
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

// Hashes depend on the bucket's ID, so a cursor would skip keys in a bucket that has been restored or replaced since. The cursors
// of newer buckets therefore have a tag of that ID in their spare bits, and a scan starts over at a cursor with another
// tag. SCAN may return a key twice. One restore in cursorTags gives a bucket the same tag again.
const (
	tagShift   = 64 - cutBits
	cursorTags = markedCursor>>tagShift - 1
)

func cursorMark(bucket uint64) uint64 {
	return markedCursor | (1+bucketid.Stable(bucket)%cursorTags)<<tagShift
}

// hasCursorTag reports whether all nodes that serve a handle know tags.
func hasCursorTag(bucket uint64) bool {
	return numbering.IsTimed(bucket) || bucketid.Generation(bucket) > bucketid.FirstGeneration
}

// cursorIn is cursorOf for a scan of a bucket.
func cursorIn(bucket, hash uint64) uint64 {
	if hash == 0 || !hasCursorTag(bucket) {
		return cursorOf(hash)
	}
	return cursorMark(bucket) | hash>>cutBits
}

// hashIn is hashOf for a scan of a bucket.
func hashIn(bucket, cursor uint64) uint64 {
	switch {
	case !hasCursorTag(bucket):
		return hashOf(cursor)
	case cursor>>tagShift == cursorMark(bucket)>>tagShift:
		return cursor << cutBits
	default:
		return 0
	}
}
