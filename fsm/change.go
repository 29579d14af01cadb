package fsm

import (
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
)

// change applies a change command. It checks every key before it writes anything. The result is the
// new version of the pairs that it sets or, if it only deletes, the number of deleted pairs.
func (d *Data) change(b *rowBatch, e *Entry, w *kv.Write) (Result, error) {
	checking, err := kv.DecodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return Result{}, err
	}
	for key, _, ok := checking.Next(); ok; key, _, ok = checking.Next() {
		if !checking.Swaps {
			continue
		}
		if conflict, err := d.expect(b, d.pairKey(w.Bucket, key), checking.Version); conflict.Err != nil || err != nil {
			return conflict, err
		}
	}
	deleted, deletes := uint64(0), true
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		found, err := d.changeOne(b, e, w, key, value)
		if err != nil {
			return Result{}, err
		}
		deletes = deletes && w.Do == kv.ChangeDelete
		if found && deletes {
			deleted++
		}
	}
	if deletes {
		return Result{Value: deleted}, nil
	}
	return Result{Value: numbering.Version(w.Bucket, e.Index)}, nil
}

// changeOne applies the change of one key and reports whether the pair existed.
func (d *Data) changeOne(b *rowBatch, e *Entry, w *kv.Write, key, value []byte) (found bool, err error) {
	if w.Do == kv.ChangeNothing {
		return false, nil
	}
	at := d.pairKey(w.Bucket, key)
	var old Pair
	if w.Do == kv.ChangeTTL || w.Do == kv.ChangeDelete || w.TTL == kv.KeepTTL {
		if old, err = d.readPair(b, at, w.Do == kv.ChangeTTL); err != nil {
			return false, err
		}
	}
	switch {
	case w.Do == kv.ChangeSet:
		return old.Found(), d.setFor(b, e, w, key, at, Pair{Value: value, Type: w.Type, End: old.End, Remainder: old.Remainder})
	case !old.Found():
		return false, nil
	case w.Do == kv.ChangeDelete:
		return true, b.Delete(at, nil)
	default:
		return true, d.setFor(b, e, w, key, at, old)
	}
}

// setFor writes a pair with the entry's version and the expiry that the command sets, which may be p.End.
func (d *Data) setFor(b *rowBatch, e *Entry, w *kv.Write, key, at []byte, p Pair) error {
	write := setPair
	if w.Do == kv.ChangeTTL {
		write = d.store.rewritePair
	}
	stamp := kv.Stamp(numbering.Version(w.Bucket, e.Index), p.Type)
	if w.TTL == kv.KeepTTL {
		return write(b, at, stamp, layout.StoredExpiry(&p), p.Value)
	}
	expiry := d.expiryAfter(w.TTL)
	if err := write(b, at, stamp, kv.JoinRemainder(expiry, w.Remainder), p.Value); err != nil || expiry == 0 {
		return err
	}
	return d.putExpiry(b, w.Bucket, key, expiry)
}
