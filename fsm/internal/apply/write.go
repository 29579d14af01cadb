package apply

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// bundle applies the commands that share an entry.
func (st *State) bundle(b *Batch, e *Entry) (r Result, err error) {
	commands, err := codec.DecodeBundle(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}

	r.Each = make([]Result, len(commands))
	one := *e
	for i, c := range commands {
		one.Command = c
		if r.Each[i], err = st.write(b, &one); err != nil {
			return Result{}, err
		}
	}
	return r, nil
}

// write applies a client's command if it is the next one in the client's session.
func (st *State) write(b *Batch, e *Entry) (Result, error) {
	w, err := codec.DecodeWrite(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if st.Recovery != nil && st.Recovery.SessionsLost() {
		return Result{Err: errLostInput}, st.leaveOut(b, e, &w)
	}

	refusal := st.check(&w)
	if refusal != nil && errors.Is(refusal, ErrNotOwner) { // not recorded: the command will be sent again to the owner
		return Result{Err: refusal}, nil
	}
	if w.Origin.Client == 0 {
		return st.perform(b, e, nil, refusal)
	}

	// Only a new command gets a call. For any other, r is its first result or a refusal.
	c, r, err := st.sessions.deduplicate(b, &w.Origin, st.rec.RunningTime(), e.Index)
	if c == nil && r.Value != 0 && st.sessions.inherited(&w.Origin) && codec.CountsDeleted(e.Command) {
		r.Value = 0 // the parent tells how many pairs it deleted
	}
	if c == nil || err != nil {
		return r, err
	}

	if c.cancelled() { // a later command must not overtake one that the caller may send again
		refusal = errCancelled
	}
	if codec.HasReceipt(e.Command) {
		r, err = st.performOnce(b, e, c, refusal)
	} else {
		r, err = st.perform(b, e, c, refusal)
	}
	if err != nil {
		return Result{}, err
	}
	c.remember(r)

	// A change of a large value returns its version. The session stores it only if the change checks a
	// version: sessions are replicated, and must stay the same as on nodes of older versions.
	if w.Kind == codec.KindLastFor && r.Err == nil {
		r.Value = numbering.Version(w.Bucket, e.Index)
	}
	return r, nil
}

// check decodes a client's command to its end and returns an error if it must not be applied.
func (st *State) check(w *codec.Write) error {
	id := bucketid.Of(w.Bucket)
	if id == 0 {
		return fmt.Errorf("%w: a write to bucket 0, want 1 or more", kv.ErrInvalid)
	}

	foreign := -1 // the first slot that the shard does not own
	for {
		key, _, ok := w.Next()
		if !ok {
			break
		}
		if slot := sharding.SlotOf(sharding.Hash(w.Bucket, key)); foreign < 0 && !st.rec.Owned.Contains(slot) {
			foreign = int(slot)
		}
	}

	switch err := w.Err(); {
	case err != nil:
		return logentry.Invalid(err)
	case !st.rec.Owns:
		return fmt.Errorf("%w: shard %d owns none yet", ErrNotOwner, st.shard)
	case foreign >= 0:
		return NotOwned(st.area.Load(), st.shard, uint16(foreign))
	default:
		return cmp.Or(st.Exists(id), st.nextFences.check(w.Bucket))
	}
}

// DecodeWrite decodes a client's command, with the bucket's ID in place of the handle that the client has sent.
func DecodeWrite(command []byte) (codec.Write, error) {
	w, err := codec.DecodeWrite(command)
	w.Bucket = bucketid.Of(w.Bucket)
	return w, err
}

// perform applies a command or refuses it. It decodes the command again from the start: a batch
// cannot be rolled back, and only the end of the command showed whether it may be applied. Hashing
// the keys again is cheaper than storing the hashes. Only commands of a session have a call.
func (st *State) perform(b *Batch, e *Entry, c *Call, refusal error) (Result, error) {
	w, err := DecodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return Result{}, err
	}

	if w.Kind.HasKeyResults() && refusal == nil {
		return st.updateMany(b, e, &w)
	}
	if w.Piece != nil {
		return st.applyChangePiece(b, e, &w, c, refusal)
	}
	if st.Recovery != nil && refusal == nil {
		if leftOut, err := st.leaveOutIfLost(b, e, c); leftOut || err != nil {
			return Result{Err: errLostInput}, err
		}
	}

	switch {
	case w.OfPiece():
		return st.applyPiece(b, e, &w, c, refusal)
	case refusal != nil:
		return Result{Err: refusal}, nil
	case w.Kind == codec.KindCancel:
		return st.cancel(b, &w, c)
	case w.Kind == codec.KindClear:
		return st.clear(b, &w, nil)
	case w.Kind.Increments():
		return st.increment(b, e, &w)
	case w.Kind == codec.KindSwap:
		return st.swap(b, e, &w)
	case w.Kind == codec.KindChange:
		return st.change(b, e, &w)
	default:
		return Result{}, st.setOrDelete(b, e, &w)
	}
}

// errCancelled is the result of a cancelled command, and of all later commands of its call.
var errCancelled = fmt.Errorf("%w: the write was cancelled", kv.ErrNoSpace)

// cancel refuses a command in place of the one with the same number. If that was part of a large value, the
// earlier pieces are dropped.
func (st *State) cancel(b *Batch, w *codec.Write, c *Call) (Result, error) {
	if c == nil {
		return Result{Err: fmt.Errorf("%w: a cancellation without a session", kv.ErrInvalid)}, nil
	}
	return Result{Err: errCancelled}, st.sessions.dropPieces(b, w.Origin.Client, c)
}

func (st *State) setOrDelete(b *Batch, e *Entry, w *codec.Write) error {
	sets := w.Kind != codec.KindDelete
	expiry := st.expiryAfter(w)
	keyspace := st.keyspace()
	head := layout.HeadBytes(expiry)

	for {
		key, value, ok := w.Next()
		if !ok {
			return nil
		}

		// The key and the row are encoded in place, in the batch's memory.
		var at []byte
		if sets {
			var row []byte
			at, row = b.Reserve(layout.PairBytes+len(key), head+len(value))
			layout.PutHead(row, numbering.Version(w.Bucket, e.Index), expiry)
			copy(row[head:], value)
		} else {
			at = b.ReserveDeletion(layout.PairBytes + len(key))
		}
		layout.AppendPairKey(at[:0], keyspace, w.Bucket, sharding.Hash(w.Bucket, key), key)
		if err := b.Add(); err != nil {
			return err
		}

		if expiry != 0 {
			if err := st.putExpiry(b, w.Bucket, at, expiry); err != nil {
				return err
			}
		}
	}
}
