package codec

import "slices"

// From version 20 on, a command whose keys share a slot can carry a Receipt. Its kind then has the bit hasReceipt, and
// the receipt follows the bucket:
//
//	receipt  name 16 bytes · request 16 bytes
//
// KindOf and Header return the kind without that bit, so such a command is bundled, measured and logged like any other.

// Receipt makes a shard apply a command once, even if it is repeated in other sessions.
type Receipt struct {
	Name    [16]byte // a hash of the request's idempotency key
	Request [16]byte // a hash of all that the request says
}

const (
	// ReceiptBytes is the size of a Receipt in a command.
	ReceiptBytes = 32
	// OtherRequestValue is the value of the kv.ErrInvalid of a command whose receipt belongs to a different request.
	OtherRequestValue = 1<<64 - 1

	hasReceipt Kind = 0x80
)

// withoutReceipt returns the kind that the second byte of a command stands for. Only kinds that can be a whole
// request take a receipt; others stay unknown.
func withoutReceipt(b byte) Kind {
	switch kind := Kind(b) &^ hasReceipt; kind {
	case KindSet, KindSetFor, KindChange, KindIncrement, KindIncrementFor, KindSwapMany, KindIncrementMany:
		return kind
	default:
		return Kind(b)
	}
}

// HasReceipt reports whether a command carries a Receipt.
func HasReceipt(command []byte) bool {
	kind := KindOf(command)
	return kind != 0 && kind != Kind(command[1])
}

// WithReceipt returns a copy of a client's command that carries r.
func WithReceipt(command []byte, r *Receipt) []byte {
	const at = headerBytes + originBytes
	command = slices.Concat(command[:at], r.Name[:], r.Request[:], command[at:])
	command[1] |= byte(hasReceipt)
	return command
}

// ReceiptOf returns the receipt of a command that has one, and that DecodeWrite has accepted.
func ReceiptOf(command []byte) (r Receipt) {
	rest := command[headerBytes+originBytes:]
	copy(r.Request[:], rest[copy(r.Name[:], rest):])
	return r
}
