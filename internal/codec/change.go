package codec

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/kv"
)

// keptTTL stands for KeepTTL on the wire.
const keptTTL = 1 << 63

// appendTTL appends a TTL in milliseconds, rounded up so that no pair expires early.
func appendTTL(dst []byte, ttl time.Duration, deadline int64) []byte {
	var word uint64
	switch ttl {
	case 0:
	case kv.KeepTTL:
		word = keptTTL
	default:
		word = JoinRemainder(uint64((ttl+time.Millisecond-1)/time.Millisecond), remainderOf(deadline))
	}
	return binary.BigEndian.AppendUint64(dst, word)
}

func decodeTTL(d *Decoder) (ttl time.Duration, remainder uint16) {
	word := d.U64()
	switch ms, remainder := SplitRemainder(word); {
	case word == keptTTL:
		return kv.KeepTTL, 0
	case ms > uint64(kv.MaxTTL/time.Millisecond), ms == 0 && remainder != 0:
		d.Fail("a TTL of %d ms, at most %d are allowed", word, kv.MaxTTL/time.Millisecond)
		return 0, 0
	default:
		return time.Duration(ms) * time.Millisecond, remainder
	}
}

// Flags in the first byte of a change.
const (
	checked   = 1 << 7 // the key's version is checked
	setsHash  = 1 << 6 // also a flag of a last-for command
	continues = 1 << 5 // only in a piece of a change: see appendMore
)

// typeFlag returns the flag for a value of a type.
func typeFlag(t kv.Type) byte { return byte(t) * setsHash }

// minChangeBytes is the minimum size of a change.
const minChangeBytes = 2

// AppendChange appends a change command. Either all of its changes are applied or, if a checked key
// has another version than expected, none.
func AppendChange(dst []byte, o Origin, bucket uint64, changes []kv.Change) []byte {
	dst = appendOrigin(AppendHeader(dst, KindChange), o, bucket)
	dst = binary.AppendUvarint(dst, uint64(len(changes)))
	for i := range changes {
		dst = appendChange(dst, &changes[i])
	}
	return dst
}

// appendChange appends one change:
//
//	kind u8, plus 128 if it is checked and 64 if it sets a hash · version u64 if it is checked · ttl u64 of a set or ttl ·
//	key string · value string of a set
func appendChange(dst []byte, c *kv.Change) []byte {
	first := byte(c.Do)
	if c.Do == kv.ChangeSet {
		first |= typeFlag(c.Type)
	}
	if c.Check {
		dst = binary.BigEndian.AppendUint64(append(dst, first|checked), c.Version)
	} else {
		dst = append(dst, first)
	}
	if c.Do == kv.ChangeSet || c.Do == kv.ChangeTTL {
		dst = appendTTL(dst, c.TTL, c.Deadline)
	}
	dst = AppendString(dst, c.Key)
	if c.Do == kv.ChangeSet {
		dst = AppendBytes(dst, c.Value)
	}
	return dst
}

// decodeChange reads what precedes the key of a change.
func (w *Write) decodeChange() {
	first := w.d.U8()
	w.Do = kv.ChangeKind(first &^ checked)
	w.Swaps = first&checked != 0
	w.Version = 0
	w.TTL, w.Remainder = 0, 0
	w.Type = kv.TypeString
	if w.Piece != nil {
		w.Offset = 0
		if first == byte(kv.ChangeSet)|continues {
			w.Do, w.Offset = kv.ChangeSet, w.d.Uvarint()
			if w.Offset == 0 || w.Offset > kv.MaxValueBytes {
				w.d.Fail("a part at byte %d of a value, want 1 to %d", w.Offset, kv.MaxValueBytes)
			}
			return
		}
	}
	if w.Do == kv.ChangeSet|setsHash {
		w.Do, w.Type = kv.ChangeSet, kv.TypeHash
	}
	if w.Swaps {
		w.Version = w.d.U64()
	}
	switch w.Do {
	case kv.ChangeNothing, kv.ChangeDelete:
	case kv.ChangeSet, kv.ChangeTTL:
		w.TTL, w.Remainder = decodeTTL(w.d)
	default:
		w.d.Fail("a change of kind %d, want %d to %d", w.Do, kv.ChangeNothing, kv.ChangeTTL)
	}
}
