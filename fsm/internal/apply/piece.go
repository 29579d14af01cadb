package apply

import (
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// applyPiece applies a piece or last command. If the command is refused, the whole value is: the pieces
// stored so far are dropped.
func (st *State) applyPiece(b *Batch, e *Entry, w *codec.Write, c *Call, refusal error) (Result, error) {
	if c == nil {
		return Result{Err: fmt.Errorf("%w: a piece of a value without a session", kv.ErrInvalid)}, nil
	}
	key, part, _ := w.Next() // nil for a malformed command, which was refused
	hash := sharding.Hash(w.Bucket, key)
	if w.Offset == 0 { // another value starts
		if err := st.sessions.dropPieces(b, w.Origin.Client, c); err != nil {
			return Result{}, err
		}
	}
	if refusal == nil {
		refusal = c.checkContinues(w.Offset, hash, len(part))
	}
	r := Result{Err: refusal}
	var err error
	if refusal == nil && w.Completes() {
		if r, err = st.completeValue(b, e, w, c, key, part); err != nil {
			return Result{}, err
		}
	}
	if r.Err != nil {
		return r, st.sessions.dropPieces(b, w.Origin.Client, c)
	}
	if w.Kind == codec.KindPiece && len(part) > 0 {
		c.PieceBytes, c.hash = c.PieceBytes+uint64(len(part)), hash
		return r, b.set(layout.NumberedKey(st.shard, layout.TagPiece, w.Origin.Client, c.Seq, w.Offset), part)
	}
	return r, nil
}

// checkContinues returns an error if a part of a value does not continue the pieces stored so far.
func (c *Call) checkContinues(offset, hash uint64, size int) error {
	switch {
	case offset != c.PieceBytes:
		return fmt.Errorf("%w: a piece at byte %d of a value, of which %d bytes are stored", kv.ErrInvalid, offset, c.PieceBytes)
	case c.PieceBytes > 0 && hash != c.hash:
		return fmt.Errorf("%w: a piece at byte %d of another key's value", kv.ErrInvalid, offset)
	case offset+uint64(size) > kv.MaxValueBytes:
		return fmt.Errorf("%w: a value of %d bytes, at most %d are allowed", kv.ErrTooLarge, offset+uint64(size), kv.MaxValueBytes)
	default:
		return nil
	}
}

// completeValue makes a value visible, which consists of the stored pieces followed by rest.
func (st *State) completeValue(b *Batch, e *Entry, w *codec.Write, c *Call, key, rest []byte) (Result, error) {
	at := st.pairKey(w.Bucket, key)
	var r Result
	if w.Swaps {
		if conflict, err := st.expect(b, at, w.Version); conflict.Err != nil || err != nil {
			return conflict, err
		}
		r.Value = numbering.Version(w.Bucket, e.Index)
	}
	var old layout.Pair
	if w.TTL == kv.KeepTTL {
		var err error
		if old, err = st.readPair(b, at, false); err != nil {
			return Result{}, err
		}
	}
	value := make([]byte, 0, int(c.PieceBytes)+len(rest))
	if err := st.takePieces(b, w.Origin.Client, c, func(part []byte) { value = append(value, part...) }); err != nil {
		return Result{}, err
	}
	return r, st.setFor(b, e, w, at, layout.Pair{Value: append(value, rest...), Type: w.Type, End: old.End, Remainder: old.Remainder})
}

// takePieces visits the stored pieces of a call and deletes their rows. It deletes them one
// by one: after each new range tombstone, Pebble has to fragment all range tombstones of the
// memtable again, and every large value ends this way.
func (st *State) takePieces(b *Batch, client uint64, c *Call, visit func(part []byte)) error {
	err := st.eachPiece(b, client, c, func(offset uint64, part []byte) error {
		visit(part)
		return b.delete(layout.NumberedKey(st.shard, layout.TagPiece, client, c.Seq, offset))
	})
	if err != nil {
		return err
	}
	c.PieceBytes, c.hash = 0, 0
	return nil
}

// eachPiece visits the stored pieces of a call in order.
func (st *State) eachPiece(b *Batch, client uint64, c *Call, visit func(offset uint64, part []byte) error) error {
	for offset := uint64(0); offset < c.PieceBytes; {
		part, err := b.Own(layout.NumberedKey(st.shard, layout.TagPiece, client, c.Seq, offset))
		if err != nil {
			return err
		}
		if len(part) == 0 || uint64(len(part)) > c.PieceBytes-offset {
			return fmt.Errorf("the piece of client %d, call %d, byte %d has %d bytes, want 1 to %d", client, c.Seq, offset, len(part), c.PieceBytes-offset)
		}
		if err := visit(offset, part); err != nil {
			return err
		}
		offset += uint64(len(part))
	}
	return nil
}
