package codec

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/kv"
)

// maxBatchKeys is the most that kv.Limits.BatchKeys can allow.
const maxBatchKeys = 1 << 20

// HasKeyResults reports whether commands of this kind have a result for each key.
func (k Kind) HasKeyResults() bool { return k == KindSwapMany || k == KindIncrementMany }

// AppendSwapMany appends a swap-many command with the changes at some positions. Each must check a
// version and set a value.
func AppendSwapMany(dst []byte, o Origin, bucket uint64, changes []kv.Change, positions []int) []byte {
	dst = appendOrigin(AppendHeader(dst, KindSwapMany), o, bucket)
	dst = binary.AppendUvarint(dst, uint64(len(positions)))
	for _, i := range positions {
		dst = appendChange(binary.AppendUvarint(dst, uint64(i)), &changes[i])
	}
	return dst
}

// AppendIncrementMany appends an increment-many command with the keys and deltas at some positions.
// The keys that it creates expire after ttl, unless that is 0.
func AppendIncrementMany(dst []byte, o Origin, bucket uint64, ttl time.Duration, keys []string, deltas []int64, positions []int) []byte {
	dst = appendTTL(appendOrigin(AppendHeader(dst, KindIncrementMany), o, bucket), ttl, 0)
	dst = binary.AppendUvarint(dst, uint64(len(positions)))
	for _, i := range positions {
		dst = binary.AppendUvarint(dst, uint64(i))
		dst = AppendString(binary.AppendUvarint(dst, uint64(deltas[i])), keys[i])
	}
	return dst
}

// decodeOperands reads what precedes a key of a swap-many or increment-many command.
func (w *Write) decodeOperands() {
	position := w.d.Uvarint()
	if position >= maxBatchKeys {
		w.d.Fail("a key at position %d, want less than %d", position, maxBatchKeys)
	}
	w.Position = int(position)
	if w.Kind == KindIncrementMany {
		w.Delta = int64(w.d.Uvarint())
		return
	}
	w.decodeChange()
	if !w.Swaps || w.Do != kv.ChangeSet {
		w.d.Fail("a swap must check a version and set a value")
	}
}
