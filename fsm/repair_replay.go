package fsm

import (
	"context"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/salvage"
	"github.com/manykv/manykv/sharding"
)

// removedBits is the size of the filter of removed keys: 1 MiB. A false match can only remove more.
const removedBits = 1 << 23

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
	d.state.Recovery = lostRows{r}
	result := d.Apply([]Entry{e})[0]
	d.state.Recovery = nil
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

// lostRows is the apply.Recovery of a Replay.
type lostRows struct{ *Replay }

func (r lostRows) SessionsLost() bool { return r.sessionsLost }

func (r lostRows) MayBeLost(at []byte) (bool, error) {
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

func (r lostRows) NoteRemoved(at []byte) {
	if r.removed == nil {
		r.removed = make([]byte, removedBits/8)
	}
	i, bit := removedBit(at)
	r.removed[i] |= bit
	r.leftOut[sharding.SlotOf(layout.HashOf(at))]++
}

func (r lostRows) Pieces(prefix []byte, visit func(piece []byte) error) error {
	rows := pebble.KeyRange{Start: prefix, End: layout.Successor(prefix)}
	return r.from.own.Scan(context.Background(), rows, func(row salvage.Row) error { return visit(row.Value) })
}

// removedBit returns the place of a pair in Replay.removed.
func removedBit(at []byte) (index uint64, bit byte) {
	hash := xxhash.Sum64(at[layout.ShardBytes:]) % removedBits
	return hash / 8, 1 << (hash % 8)
}
