package fsm

import (
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// removedBits is the size of the filter of removed keys: 1 MiB. A false match can only remove more.
const removedBits = 1 << 23

// errLostInput is what a session remembers of a command that a Replay has left out.
var errLostInput = fmt.Errorf("%w: the write depends on damaged data", kv.ErrUnknown)

// Replay applies log entries to a salvaged state, or to a shard that is split off it.
//
// A missing pair may be a lost one, so an increment or a swap could write a value that the shard never
// had. Skipping the command could keep a value that it has overwritten. So if a command's outcome is
// unknown, Replay removes all pairs that it may have written, and treats them as lost from then on.
// Without the sessions that applies to all commands, because any may be a repeated one.
type Replay struct {
	from         *Salvage
	sessionsLost bool
	removed      []byte                 // a bit for the hash of each removed key; nil if there is none
	leftOut      [sharding.Slots]uint32 // the writes to each slot that have removed their keys
}

// Apply applies an entry to a shard. It fails only if the store does, not if the shard refuses a command.
func (r *Replay) Apply(store *Store, shard sharding.Shard, e Entry) error {
	d, err := store.Data(shard)
	if err != nil {
		return err
	}
	d.replay = r
	result := d.Apply([]Entry{e})[0]
	d.replay = nil
	if d.Position().Index < e.Index {
		return result.Err
	}
	return nil
}

// LeftOut returns how many writes in some slots have removed their keys instead. Each has cost at most one pair.
func (r *Replay) LeftOut(slots sharding.Range) (writes uint64) {
	for _, n := range r.leftOut[slots.First : slots.Last+1] {
		writes += uint64(n)
	}
	return writes
}

// intercept leaves out a command whose outcome depends on a lost pair, and reports whether it did.
// c is the command's call, or nil.
func (r *Replay) intercept(d *Data, b *rowBatch, e *Entry, c *call) (bool, error) {
	w, err := decodeWrite(e.Command)
	if err != nil { // cannot happen: check has decoded it
		return false, err
	}
	for lost := false; !lost; {
		key, _, ok := w.Next()
		if !ok {
			return false, nil
		}
		if w.Kind.Increments() || w.Kind == kv.KindSwap || w.Swaps || w.TTL == kv.KeepTTL {
			if lost, err = r.isLost(d, b, d.pairKey(w.Bucket, key)); err != nil {
				return false, err
			}
		}
	}
	if w.Completes() && c != nil {
		if err := d.sessions.dropPieces(b, w.Origin.Client, c); err != nil {
			return false, err
		}
	}
	return true, r.removeWritten(d, b, e)
}

// isLost reports whether a pair is missing, although the intact shard may have had it.
func (r *Replay) isLost(d *Data, b *rowBatch, at []byte) (bool, error) {
	if row, err := d.currentRow(b, at, false); err != nil || row != nil {
		return false, err
	}
	if i, bit := removedBit(at); len(r.removed) > 0 && r.removed[i]&bit != 0 {
		return true, nil
	}
	key := append(layout.ShardPrefix(r.from.keyspace), at[layout.ShardBytes:]...)
	if !r.from.pairs.HasGap(pebble.KeyRange{Start: key, End: layout.After(key)}) {
		return false, nil
	}
	row, err := r.from.pairs.Get(context.Background(), key)
	return !row.Certain, err
}

// removeWritten removes the pairs that a command may write.
func (r *Replay) removeWritten(d *Data, b *rowBatch, e *Entry) error {
	w, err := decodeWrite(e.Command)
	if err != nil || w.Bucket == 0 || w.Kind == kv.KindPiece || w.Kind == kv.KindCancel {
		return err
	}
	if r.removed == nil {
		r.removed = make([]byte, removedBits/8)
	}
	for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
		slot := sharding.SlotOf(sharding.Hash(w.Bucket, key))
		if !d.rec.Slots().Contains(slot) || w.Kind == kv.KindChange && w.Do == kv.ChangeNothing {
			continue
		}
		at := d.pairKey(w.Bucket, key)
		i, bit := removedBit(at)
		r.removed[i] |= bit
		r.leftOut[slot]++
		if err := b.Delete(at, nil); err != nil {
			return err
		}
	}
	return nil
}

// removedBit returns the place of a pair in Replay.removed.
func removedBit(at []byte) (index uint64, bit byte) {
	hash := xxhash.Sum64(at[layout.ShardBytes:]) % removedBits
	return hash / 8, 1 << (hash % 8)
}
