package sharding

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"strconv"
)

// A receipt that a shard writes together with a request's pairs must stay with them when the shard splits. So its key
// in kv.ReceiptsBucket names their slot: pinMark, the slot as four hexadecimal digits, and the receipt's name. No key
// of that bucket began with pinMark before format version 20.
const (
	pinMark  = '@'
	pinBytes = 1 + 4
)

// ReceiptKey returns the key in kv.ReceiptsBucket of a receipt in the given slot.
func ReceiptKey(slot uint16, name [16]byte) []byte {
	var number [2]byte
	binary.BigEndian.PutUint16(number[:], slot)
	key := append(make([]byte, 0, pinBytes+base64.RawStdEncoding.EncodedLen(len(name))), pinMark)
	return base64.RawStdEncoding.AppendEncode(hex.AppendEncode(key, number[:]), name[:])
}

// pinned returns the hash of a key in kv.ReceiptsBucket, with the slot that the key names, if any.
func pinned(hash uint64, key string) uint64 {
	if len(key) < pinBytes || key[0] != pinMark {
		return hash
	}
	slot, err := strconv.ParseUint(key[1:pinBytes], 16, slotBits)
	if err != nil {
		return hash
	}
	return tagged(hash, slot<<(64-slotBits))
}
