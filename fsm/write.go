package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// write applies a client's command if it is the next one in the client's session.
func (d *Data) write(b *rowBatch, e *Entry) (Result, error) {
	w, err := kv.DecodeWrite(e.Command)
	if err != nil {
		return Result{Err: invalid(err)}, nil
	}
	refusal := d.check(&w)
	if refusal != nil && errors.Is(refusal, ErrNotOwner) && !seededbug.On(seededbug.RefusalRemembered) { // not recorded: the command will be sent again to the owner
		return Result{Err: refusal}, nil
	}
	if w.Origin.Client == 0 {
		return d.perform(b, e, nil, refusal)
	}
	c, r, err := d.sessions.turn(b, &w.Origin, d.rec.time, e.Index)
	if c == nil && r.Value != 0 && d.sessions.inherited(&w.Origin) && kv.CountsDeleted(e.Command) {
		r.Value = 0 // the parent tells how many pairs it deleted
	}
	if c == nil || err != nil {
		return r, err
	}
	if r, err = d.perform(b, e, c, refusal); err != nil {
		return Result{}, err
	}
	c.remember(r)
	// A change of a large value returns its version. The session stores it only if the change checks a
	// version: sessions are replicated, and must stay the same as on nodes of released versions.
	if w.Kind == kv.KindLastFor && r.Err == nil {
		r.Value = e.Index
	}
	return r, nil
}

// check decodes a client's command to its end and returns an error if it must not be applied.
func (d *Data) check(w *kv.Write) error {
	if w.Bucket == 0 {
		return fmt.Errorf("%w: a write to bucket 0, want 1 or more", kv.ErrInvalid)
	}
	foreign := -1 // the first slot that the shard does not own
	for {
		key, _, ok := w.Next()
		if !ok {
			break
		}
		if slot := sharding.SlotOf(sharding.Hash(w.Bucket, key)); foreign < 0 && !d.rec.owned.Contains(slot) {
			foreign = int(slot)
		}
	}
	switch err := w.Err(); {
	case err != nil:
		return invalid(err)
	case !d.rec.owns:
		return fmt.Errorf("%w: shard %d owns none yet", ErrNotOwner, d.shard)
	case foreign >= 0:
		return d.area.Load().foreign(d.shard, uint16(foreign))
	default:
		return d.exists(w.Bucket)
	}
}

// perform applies a command or refuses it. It decodes the command again from the start: a batch
// cannot be rolled back, and only the end of the command showed whether it may be applied. Hashing
// the keys again is cheaper than storing the hashes. Only commands of a session have a call.
func (d *Data) perform(b *rowBatch, e *Entry, c *call, refusal error) (Result, error) {
	w, err := kv.DecodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return Result{}, err
	}
	switch {
	case w.OfPiece():
		return d.applyPiece(b, e, &w, c, refusal)
	case refusal != nil:
		return Result{Err: refusal}, nil
	case w.Kind == kv.KindIncrement:
		return d.increment(b, e, &w)
	case w.Kind == kv.KindSwap:
		return d.swap(b, e, &w)
	case w.Kind == kv.KindChange:
		return d.change(b, e, &w)
	default:
		return Result{}, d.setOrDelete(b, e, &w)
	}
}

func (d *Data) setOrDelete(b *rowBatch, e *Entry, w *kv.Write) error {
	sets, expiry, space := w.Kind != kv.KindDelete, d.expiryAfter(w.TTL), d.space()
	head := pairRowBytes(expiry)
	for {
		key, value, ok := w.Next()
		if !ok {
			return nil
		}
		var op *pebble.DeferredBatchOp
		if sets {
			op = b.SetDeferred(pairBytes+len(key), head+len(value))
			putPairHead(op.Value, e.Index, expiry)
			copy(op.Value[head:], value)
		} else {
			if seededbug.On(seededbug.DeleteForgotten) && e.Index%50 == 0 {
				continue
			}
			op = b.DeleteDeferred(pairBytes + len(key))
		}
		putPairKey(op.Key, space, w.Bucket, sharding.Hash(w.Bucket, key), key)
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

// maxNumber is the maximum length of a 64-bit number in decimal.
const maxNumber = len("-9223372036854775808")

// increment adds to a number, which must be in canonical decimal form.
func (d *Data) increment(b *rowBatch, e *Entry, w *kv.Write) (Result, error) {
	key, _, _ := w.Next()
	at := d.pairKey(w.Bucket, key)
	old, err := d.readPair(b, at)
	if err != nil {
		return Result{}, err
	}
	var n int64
	if old.Found() {
		if len(old.Value) <= maxNumber {
			n, err = strconv.ParseInt(string(old.Value), 10, 64)
		}
		if err != nil || strconv.FormatInt(n, 10) != string(old.Value) {
			return Result{Err: fmt.Errorf("%w: a value of %d bytes is not a decimal number of 64 bits", kv.ErrInvalid, len(old.Value))}, nil
		}
	}
	if w.Delta > 0 && n > math.MaxInt64-w.Delta || w.Delta < 0 && n < math.MinInt64-w.Delta {
		return Result{Err: fmt.Errorf("%w: %d and %d overflow 64 bits", kv.ErrInvalid, n, w.Delta)}, nil
	}
	n += w.Delta
	return Result{Value: uint64(n)}, setPair(b, at, e.Index, old.End, strconv.AppendInt(nil, n, 10))
}

func (d *Data) swap(b *rowBatch, e *Entry, w *kv.Write) (Result, error) {
	key, value, _ := w.Next()
	at := d.pairKey(w.Bucket, key)
	if conflict, err := d.expect(b, at, w.Version); conflict.Err != nil || err != nil {
		return conflict, err
	}
	return Result{Value: e.Index}, setPair(b, at, e.Index, 0, value)
}

// expect returns kv.ErrConflict and the current version if the pair at a disk key does not have the
// version want.
func (d *Data) expect(b *rowBatch, at []byte, want uint64) (Result, error) {
	p, err := d.readPair(b, at)
	if err != nil || p.Version == want || p.Stamp() == want { // released clients take a stamp for the version
		return Result{}, err
	}
	return Result{Value: p.Version, Err: fmt.Errorf("%w: the key has version %d, want %d", kv.ErrConflict, p.Version, want)}, nil
}

// pairKey returns the disk key of a pair.
func (d *Data) pairKey(bucket uint64, key []byte) []byte {
	at := make([]byte, pairBytes+len(key))
	putPairKey(at, d.space(), bucket, sharding.Hash(bucket, key), key)
	return at
}

// readPair reads a pair, including the changes of the batch.
func (d *Data) readPair(b *rowBatch, at []byte) (Pair, error) {
	stored, err := d.currentRow(b, at)
	if err != nil || stored == nil {
		return Pair{}, err
	}
	p, err := splitPair(stored)
	return p.seenAt(d.rec.time), err
}

// currentRow returns the row of a pair from the batch, memory or Pebble; nil if there is none. It
// ignores ranges that the batch deletes, because no command reads a bucket that has been dropped.
func (d *Data) currentRow(b *rowBatch, at []byte) ([]byte, error) {
	if value, found := b.find(rowtable.Hash(at), at); found {
		return value, nil
	}
	keys := [...]string{string(at[pairBytes:])}
	r := newPartRead(Part{d, keys[:]}, binary.BigEndian.Uint64(at[shardBytes:]))
	defer r.end()
	var value []byte
	err := r.inMemory(func() error {
		value = append(value, r.rows[0]...)
		return nil
	})
	if len(r.unknown) == 0 {
		return value, err
	}
	return row(d.store.db, at)
}

// setPair writes a pair. The caller must also store a new expiry (putExpiry).
func setPair(b *rowBatch, at []byte, stamp, expiry uint64, value []byte) error {
	head := pairRowBytes(expiry)
	op := b.SetDeferred(len(at), head+len(value))
	copy(op.Key, at)
	putPairHead(op.Value, stamp, expiry)
	copy(op.Value[head:], value)
	return b.finish(op, true)
}

// readsPebble reports whether an entry's command reads more than single pairs, so that it needs all rows
// in Pebble or in an indexed batch.
func readsPebble(e Entry) bool {
	switch kv.KindOf(e.Command) {
	case kv.KindLast, kv.KindLastFor, kv.KindSweep:
		return true
	case kv.KindSplit: // and the child reads what the shard has buffered
		return !seededbug.On(seededbug.SplitUndrained)
	default:
		return false
	}
}
