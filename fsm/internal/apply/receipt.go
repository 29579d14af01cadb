package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A session recognises only the commands of its own client. If a command carries a receipt, the shard also stores its
// result under the receipt's name, so that it recognises the same request from any node. The row is an ordinary pair of
// kv.ReceiptsBucket in the slot of the command's keys, so it expires, splits and moves as they do.
//
//	value  request 16 bytes · code u8 · value varint · the results of single keys

// receiptTTL is the lifetime of such a pair, in ms of the shard's running time.
const receiptTTL = 60 * minute

var errOtherRequest = fmt.Errorf("%w: the receipt belongs to a different request", kv.ErrInvalid)

// performOnce is perform for a command with a receipt. A stored result takes precedence over a refusal, because the
// request may have been applied before its bucket was replaced or deleted.
func (st *State) performOnce(b *Batch, e *Entry, c *Call, refusal error) (Result, error) {
	slot, err := onlySlot(e.Command)
	if err != nil {
		return Result{Err: err}, nil
	}
	receipt := codec.ReceiptOf(e.Command)
	at := st.pairKey(kv.ReceiptsBucket, sharding.ReceiptKey(slot, receipt.Name))
	stored, err := st.readPair(b, at, true)
	switch {
	case err != nil:
		return Result{}, err
	case stored.Found():
		return recallReceipt(&receipt, &stored), nil
	case refusal != nil: // not stored, because the request may still go to the bucket's successor
		return Result{Err: refusal}, nil
	case st.Recovery != nil:
		if lost, err := st.isLost(b, at); err != nil {
			return Result{}, err
		} else if lost { // the command may be a repeated one
			return Result{Err: errLostInput}, st.removeWritten(b, e)
		}
	}
	r, err := st.perform(b, e, c, nil)
	if err != nil {
		return Result{}, err
	}
	value := make([]byte, 0, len(receipt.Request)+1+binary.MaxVarintLen64+len(r.KeyResults))
	value = append(append(value, receipt.Request[:]...), byte(kv.CodeOf(r.Err)))
	value = append(binary.AppendUvarint(value, r.Value), r.KeyResults...)
	if err := SetPair(b.Rows, at, numbering.Version(kv.ReceiptsBucket, e.Index), st.rec.RunningTime()+receiptTTL, value); err != nil {
		return Result{}, err
	}
	// Nobody extends a receipt, so its row is filed at the expiry itself.
	b.Expiries++
	expiry := st.rec.Time + receiptTTL
	return r, st.fileExpiry(b, kv.ReceiptsBucket, at[layout.PairBytes:], expiry, expiry)
}

// onlySlot returns the slot that all keys of a command share.
func onlySlot(command []byte) (slot uint16, err error) {
	w, err := DecodeWrite(command)
	keys := 0
	for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
		next := sharding.SlotOf(sharding.Hash(w.Bucket, key))
		if keys > 0 && next != slot {
			return 0, fmt.Errorf("%w: a command with a receipt has keys in slots %d and %d, want one slot", kv.ErrInvalid, slot, next)
		}
		slot, keys = next, keys+1
	}
	if err != nil || w.Err() != nil || keys == 0 {
		return 0, fmt.Errorf("%w: a command with a receipt is malformed, or has no keys", kv.ErrInvalid)
	}
	return slot, nil
}

// recallReceipt returns the result that is stored for a receipt.
func recallReceipt(receipt *codec.Receipt, stored *layout.Pair) Result {
	const n = len(receipt.Request)
	if len(stored.Value) < n || [n]byte(stored.Value) != receipt.Request {
		return Result{Err: errOtherRequest, Value: codec.OtherRequestValue}
	}
	d := codec.NewDecoder(stored.Value[n:])
	code, value := kv.Code(d.U8()), d.Uvarint()
	return Result{Err: code.Err(repeatedRefusal), Value: value, KeyResults: append([]byte(nil), d.Rest()...), Replayed: true}
}
