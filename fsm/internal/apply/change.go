package apply

import (
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
)

// change applies a change command. It checks every key before it writes anything. The result is the
// new version of the pairs that it sets or, if it only deletes, the number of deleted pairs.
func (st *State) change(b *Batch, e *Entry, w *codec.Write) (Result, error) {
	checking, err := codec.DecodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return Result{}, err
	}
	for key, _, ok := checking.Next(); ok; key, _, ok = checking.Next() {
		if !checking.Swaps {
			continue
		}
		if conflict, err := st.expect(b, st.pairKey(w.Bucket, key), checking.Version); conflict.Err != nil || err != nil {
			return conflict, err
		}
	}
	deleted, deletes := uint64(0), true
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		found, err := st.changeOne(b, e, w, key, value)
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
func (st *State) changeOne(b *Batch, e *Entry, w *codec.Write, key, value []byte) (found bool, err error) {
	if w.Do == kv.ChangeNothing {
		return false, nil
	}
	at := st.pairKey(w.Bucket, key)
	var old layout.Pair
	if w.Do == kv.ChangeTTL || w.Do == kv.ChangeDelete || w.TTL == kv.KeepTTL {
		if old, err = st.readPair(b, at, w.Do == kv.ChangeTTL); err != nil {
			return false, err
		}
	}
	switch {
	case w.Do == kv.ChangeSet:
		return old.Found(), st.setFor(b, e, w, at, layout.Pair{Value: value, Type: w.Type, End: old.End, Remainder: old.Remainder})
	case !old.Found():
		return false, nil
	case w.Do == kv.ChangeDelete:
		return true, b.delete(at)
	default:
		return true, st.setFor(b, e, w, at, old)
	}
}

// setFor writes a pair with the entry's version and the expiry that the command sets, which may be p.End.
func (st *State) setFor(b *Batch, e *Entry, w *codec.Write, at []byte, p layout.Pair) error {
	write := SetPair
	if w.Do == kv.ChangeTTL {
		write = Rows.Rewrite
	}
	stamp := codec.Stamp(numbering.Version(w.Bucket, e.Index), p.Type)
	if w.TTL == kv.KeepTTL {
		return write(b.Rows, at, stamp, layout.StoredExpiry(&p), p.Value)
	}
	expiry := st.expiryAfter(w)
	if err := write(b.Rows, at, stamp, codec.JoinRemainder(expiry, w.Remainder), p.Value); err != nil || expiry == 0 {
		return err
	}
	return st.putExpiry(b, w.Bucket, at, expiry)
}
