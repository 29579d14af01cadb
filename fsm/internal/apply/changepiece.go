package apply

import (
	"cmp"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The pieces of an atomic change are stored like those of a large value (piece.go), so sessions, splits and snapshots
// treat both alike. Each row is a whole command.

// applyChangePiece applies a change-piece or change-end command. If it is refused, the whole change is: the pieces stored
// so far are dropped.
func (st *State) applyChangePiece(b *Batch, e *Entry, w *codec.Write, c *Call, refusal error) (Result, error) {
	if c == nil {
		return Result{Err: fmt.Errorf("%w: a piece of a change without a session", kv.ErrInvalid)}, nil
	}
	key, _, _ := w.Next() // nil for a malformed command, which was refused
	hash := sharding.Hash(w.Bucket, key)
	refusal = cmp.Or(refusal, c.checkContinuesChange(w, hash, len(e.Command)))
	if refusal != nil {
		return Result{Err: refusal}, st.sessions.dropPieces(b, w.Origin.Client, c)
	}
	if w.Kind == codec.KindChangeEnd {
		return st.completeChange(b, e, w, c)
	}
	c.PieceBytes, c.hash = c.PieceBytes+uint64(len(e.Command)), hash
	return Result{}, b.set(PieceKey(st.shard, w.Origin, w.Piece.Offset), e.Command)
}

// JoinedBytes estimates the size of the rows that the end of a change in pieces writes. It returns 0 for other commands.
func JoinedBytes(command []byte) int {
	if codec.KindOf(command) != codec.KindChangeEnd {
		return 0
	}
	w, err := codec.DecodeWrite(command)
	if err != nil || w.Piece.Offset == 0 {
		return 0
	}
	const rowBytes = layout.PairBytes + layout.VersionBytes + layout.ExpiryBytes
	return int(min(w.Piece.Offset, codec.MaxPiecesBytes)) + len(command) + int(min(w.Piece.Whole.Changes, kv.MaxChanges))*rowBytes + kv.MaxCommandBytes
}

// PieceKey returns the key of the row with a call's piece at an offset.
func PieceKey(shard sharding.Shard, o codec.Origin, offset uint64) []byte {
	return layout.NumberedKey(shard, layout.TagPiece, o.Client, o.Seq, offset)
}

// checkContinuesChange returns an error if a command does not continue the pieces stored so far. hash is that of its first key.
func (c *Call) checkContinuesChange(w *codec.Write, hash uint64, size int) error {
	switch offset := w.Piece.Offset; {
	case w.Count == 0:
		return fmt.Errorf("%w: a piece without changes", kv.ErrInvalid)
	case offset != c.PieceBytes:
		return fmt.Errorf("%w: a piece at byte %d of a change, of which %d bytes are stored", kv.ErrInvalid, offset, c.PieceBytes)
	case offset > 0 && sharding.SlotOf(hash) != sharding.SlotOf(c.hash):
		return fmt.Errorf("%w: a piece at byte %d of another slot's change", kv.ErrInvalid, offset)
	case offset+uint64(size) > codec.MaxPiecesBytes:
		return fmt.Errorf("%w: pieces of %d bytes, at most %d are allowed", kv.ErrTooLarge, offset+uint64(size), codec.MaxPiecesBytes)
	default:
		return nil
	}
}

// completeChange applies the change that consists of the stored pieces and its end, as if it were one command.
func (st *State) completeChange(b *Batch, e *Entry, end *codec.Write, c *Call) (Result, error) {
	joiner := codec.Joiner{
		Size:   int(c.PieceBytes) + len(e.Command),
		SlotOf: func(bucket uint64, key []byte) uint16 { return sharding.SlotOf(sharding.Hash(bucket, key)) },
	}
	var malformed error
	err := st.takePieces(b, end.Origin.Client, c, func(piece []byte) {
		if malformed == nil {
			malformed = joiner.Add(piece)
		}
	})
	if err != nil {
		return Result{}, err
	}
	if malformed == nil {
		malformed = joiner.Add(e.Command)
	}
	whole := *e
	if malformed == nil {
		whole.Command, malformed = joiner.Command()
	}
	if malformed != nil {
		return Result{Err: logentry.Invalid(malformed)}, nil
	}
	if r := followVerdict(e, end.Piece); r.Err != nil {
		return r, nil
	}
	b.Joined = b.Joined || end.Piece.Offset > 0
	return st.perform(b, &whole, c, nil)
}

// followVerdict refuses a change unless the leader that appended its end has found all its absences unbroken
// (cluster/internal/replica/absence.go). A verdict from another term says nothing about the entries in between.
func followVerdict(e *Entry, p *codec.ChangePiece) Result {
	switch {
	case p.Absences() == 0:
		return Result{}
	case p.Verdict == codec.Existed:
		return Result{Value: codec.ExistedValue, Err: fmt.Errorf("%w: a key has existed since it was found missing", kv.ErrConflict)}
	case p.Verdict != e.Term:
		return Result{Err: fmt.Errorf("%w: the missing keys were checked in term %d, want %d", kv.ErrConflict, p.Verdict, e.Term)}
	default:
		return Result{}
	}
}
