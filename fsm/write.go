package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Every replica applies the committed entries of its shard in order. Data.Apply passes each client's command
// to write, which adds its rows to a batch. The batch, with the changed sessions and the position in the log,
// then goes into the write buffer and the value cache in one step (Data.put), where readers find it. It moves
// to Pebble later; until then, the Raft log keeps it durable.

// bundle applies the commands that share an entry.
func (d *Data) bundle(b *rowBatch, e *Entry) (r Result, err error) {
	commands, err := kv.DecodeBundle(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	r.Each = make([]Result, len(commands))
	one := *e
	for i, c := range commands {
		one.Command = c
		if r.Each[i], err = d.write(b, &one); err != nil {
			return Result{}, err
		}
	}
	return r, nil
}

// write applies a client's command if it is the next one in the client's session.
func (d *Data) write(b *rowBatch, e *Entry) (Result, error) {
	w, err := kv.DecodeWrite(e.Command)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if d.replay != nil && d.replay.sessionsLost {
		return Result{Err: errLostInput}, d.replay.removeWritten(d, b, e)
	}
	refusal := d.check(&w)
	if refusal != nil && errors.Is(refusal, ErrNotOwner) { // not recorded: the command will be sent again to the owner
		return Result{Err: refusal}, nil
	}
	if w.Origin.Client == 0 {
		return d.perform(b, e, nil, refusal)
	}
	c, r, err := d.sessions.deduplicate(b, &w.Origin, d.rec.Time, e.Index)
	if c == nil && r.Value != 0 && d.sessions.inherited(&w.Origin) && kv.CountsDeleted(e.Command) {
		r.Value = 0 // the parent tells how many pairs it deleted
	}
	if c == nil || err != nil {
		return r, err
	}
	if c.cancelled() { // a later command must not overtake one that the caller may send again
		refusal = errCancelled
	}
	if r, err = d.perform(b, e, c, refusal); err != nil {
		return Result{}, err
	}
	c.remember(r)
	// A change of a large value returns its version. The session stores it only if the change checks a
	// version: sessions are replicated, and must stay the same as on nodes of released versions.
	if w.Kind == kv.KindLastFor && r.Err == nil {
		r.Value = numbering.Version(w.Bucket, e.Index)
	}
	return r, nil
}

// deduplicate makes sure that a command is applied only once. Origin.Entry numbers the commands of a call. If this
// one is next, it returns the call, which is valid until the next command; the caller applies the command and
// makes the call remember the result. Otherwise the call is nil, and the Result is a refusal or, for a repeated
// command, its first result. Sessions are replicated, and a shard that is split off inherits them.
func (ss *sessions) deduplicate(b *rowBatch, o *kv.Origin, now, index uint64) (*call, Result, error) {
	if ahead := o.Seq - o.Acked; o.Seq <= o.Acked || ahead > kv.MaxOpenCalls {
		return nil, Result{Err: fmt.Errorf("%w: call %d of a session that has acknowledged %d", kv.ErrInvalid, o.Seq, o.Acked)}, nil
	}
	s, err := ss.find(b, o.Client)
	if err != nil {
		return nil, Result{}, err
	}
	if s == nil {
		if o.Entry > 0 {
			return nil, Result{Err: fmt.Errorf("%w: entry %d of call %d, want 0", ErrOutOfOrder, o.Entry, o.Seq)}, nil
		}
		if refusal, err := ss.makeRoom(b, now); refusal != nil || err != nil {
			return nil, Result{Err: refusal}, err
		}
		s = ss.add(&session{client: o.Client})
	}
	if !s.dirty {
		b.later += s.rowBytes
	}
	ss.touch(s, now, index)
	if err := ss.acknowledge(b, s, o.Acked); err != nil {
		return nil, Result{}, err
	}
	if o.Seq <= s.acked {
		return nil, Result{Err: fmt.Errorf("%w: call %d, all up to %d are", ErrForgotten, o.Seq, s.acked)}, nil
	}
	c, r := s.callFor(o)
	return c, r, nil
}

// callFor compares the number of a command with the next one of its call. Its results are those of deduplicate.
func (s *session) callFor(o *kv.Origin) (*call, Result) {
	at, open := slices.BinarySearchFunc(s.calls, o.Seq, func(c call, seq uint64) int { return cmp.Compare(c.seq, seq) })
	var next uint64
	if open {
		next = s.calls[at].next
	}
	switch entry := uint64(o.Entry); {
	case entry > next:
		return nil, Result{Err: fmt.Errorf("%w: entry %d of call %d, want %d", ErrOutOfOrder, entry, o.Seq, next)}
	case entry < next:
		return nil, s.calls[at].recall(entry)
	case !open:
		s.calls = slices.Insert(s.calls, at, call{seq: o.Seq})
	case len(s.calls[at].answers) == maxAnswers && !s.calls[at].cancelled(): // a cancelled call gets no new answers
		return nil, Result{Err: fmt.Errorf("%w: call %d has %d different answers, no more are remembered", kv.ErrInvalid, o.Seq, maxAnswers)}
	}
	return &s.calls[at], Result{}
}

// check decodes a client's command to its end and returns an error if it must not be applied.
func (d *Data) check(w *kv.Write) error {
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
		if slot := sharding.SlotOf(sharding.Hash(w.Bucket, key)); foreign < 0 && !d.rec.Owned.Contains(slot) {
			foreign = int(slot)
		}
	}
	switch err := w.Err(); {
	case err != nil:
		return logentry.Invalid(err)
	case !d.rec.Owns:
		return fmt.Errorf("%w: shard %d owns none yet", ErrNotOwner, d.shard)
	case foreign >= 0:
		return notOwned(d.area.Load(), d.shard, uint16(foreign))
	default:
		return cmp.Or(d.exists(id), d.nextFences.check(w.Bucket))
	}
}

// decodeWrite decodes a client's command, with the bucket's ID in place of the handle that the client has sent.
func decodeWrite(command []byte) (kv.Write, error) {
	w, err := kv.DecodeWrite(command)
	w.Bucket = bucketid.Of(w.Bucket)
	return w, err
}

// perform applies a command or refuses it. It decodes the command again from the start: a batch
// cannot be rolled back, and only the end of the command showed whether it may be applied. Hashing
// the keys again is cheaper than storing the hashes. Only commands of a session have a call.
func (d *Data) perform(b *rowBatch, e *Entry, c *call, refusal error) (Result, error) {
	w, err := decodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return Result{}, err
	}
	if w.Kind.HasKeyResults() && refusal == nil {
		return d.updateMany(b, e, &w)
	}
	if d.replay != nil && refusal == nil {
		if leftOut, err := d.replay.intercept(d, b, e, c); leftOut || err != nil {
			return Result{Err: errLostInput}, err
		}
	}
	switch {
	case w.OfPiece():
		return d.applyPiece(b, e, &w, c, refusal)
	case refusal != nil:
		return Result{Err: refusal}, nil
	case w.Kind == kv.KindCancel:
		return d.cancel(b, &w, c)
	case w.Kind.Increments():
		return d.increment(b, e, &w)
	case w.Kind == kv.KindSwap:
		return d.swap(b, e, &w)
	case w.Kind == kv.KindChange:
		return d.change(b, e, &w)
	default:
		return Result{}, d.setOrDelete(b, e, &w)
	}
}

// errCancelled is the result of a cancelled command, and of all later commands of its call.
var errCancelled = fmt.Errorf("%w: the write was cancelled", kv.ErrNoSpace)

// cancel refuses a command in place of the one with the same number. If that was part of a large value, the
// earlier pieces are dropped.
func (d *Data) cancel(b *rowBatch, w *kv.Write, c *call) (Result, error) {
	if c == nil {
		return Result{Err: fmt.Errorf("%w: a cancellation without a session", kv.ErrInvalid)}, nil
	}
	return Result{Err: errCancelled}, d.sessions.dropPieces(b, w.Origin.Client, c)
}

func (d *Data) setOrDelete(b *rowBatch, e *Entry, w *kv.Write) error {
	sets := w.Kind != kv.KindDelete
	expiry := d.expiryAfter(w.TTL)
	keyspace := d.keyspace()
	head := layout.HeadBytes(expiry)
	for {
		key, value, ok := w.Next()
		if !ok {
			return nil
		}
		var op *pebble.DeferredBatchOp
		if sets {
			op = b.SetDeferred(layout.PairBytes+len(key), head+len(value))
			layout.PutHead(op.Value, numbering.Version(w.Bucket, e.Index), expiry)
			copy(op.Value[head:], value)
		} else {
			op = b.DeleteDeferred(layout.PairBytes + len(key))
		}
		layout.AppendPairKey(op.Key[:0], keyspace, w.Bucket, sharding.Hash(w.Bucket, key), key)
		if err := b.finish(op, sets); err != nil {
			return err
		}
		if expiry != 0 {
			if err := d.putExpiry(b, w.Bucket, key, expiry); err != nil {
				return err
			}
		}
	}
}

// readsPebble reports whether an entry's command reads more than single pairs, so that it needs all rows
// in Pebble or in an indexed batch.
func readsPebble(e Entry) bool {
	switch kv.KindOf(e.Command) {
	case kv.KindLast, kv.KindLastFor, kv.KindSweep:
		return true
	case kv.KindSplit: // and the child reads what the shard has buffered
		return true
	default:
		return false
	}
}
